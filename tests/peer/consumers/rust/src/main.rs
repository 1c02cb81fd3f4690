// SPDX-License-Identifier: Apache-2.0
//! A workload on the crate `spiffe`. tests/e2e/lib/consumers.py describes the protocol. The argument is the socket.
use base64ct::{Base64, Encoding};
use spiffe::{JwtSource, JwtSvid, TrustDomain, WorkloadApiClient, X509Source};
use x509_parser::parse_x509_certificate;

type Outcome<T> = Result<T, Box<dyn std::error::Error>>;

struct Consumer {
    client: WorkloadApiClient,
    x509: X509Source,
    jwt: JwtSource,
}

fn check_signature(cert: &[u8], issuer: &[u8]) -> Outcome<()> {
    let (cert, issuer) = (parse_x509_certificate(cert)?.1, parse_x509_certificate(issuer)?.1);
    Ok(cert.verify_signature(Some(issuer.public_key()))?)
}

impl Consumer {
    /// The crate supplies the bundle, and leaves the verification to its user.
    fn verify(&self, domain: &str, encoded: &[&str]) -> Outcome<()> {
        let chain = encoded.iter().map(|text| Base64::decode_vec(text)).collect::<Result<Vec<_>, _>>()?;
        for pair in chain.windows(2) {
            check_signature(&pair[0], &pair[1])?;
        }
        let bundle = self.x509.bundle_set()?.get(&TrustDomain::new(domain)?).ok_or("no bundle")?;
        let last = chain.last().ok_or("no certificate")?;
        let is_signed = bundle.authorities().iter().any(|root| check_signature(last, root.as_bytes()).is_ok());
        Ok(is_signed.then_some(()).ok_or("no CA of the bundle has signed the chain")?)
    }

    async fn execute(&self, words: &[&str]) -> Outcome<String> {
        match words {
            ["svid"] => return Ok(Base64::encode_string(self.x509.svid()?.cert_chain()[0].as_bytes())),
            ["token", audience] => return Ok(self.jwt.fetch_jwt_svid([audience]).await?.token().to_string()),
            ["verify", domain, chain @ ..] => self.verify(domain, chain)?,
            ["validate", _, audience, token] => {
                JwtSvid::parse_and_validate(token, &self.jwt, &[audience])?;
            }
            ["fetch", times] => {
                for _ in 0..times.parse()? {
                    self.client.fetch_x509_svid().await?;
                }
            }
            _ => panic!("unknown command {words:?}"),
        }
        Ok(String::new())
    }
}

#[tokio::main]
async fn main() -> Outcome<()> {
    let address = format!("unix://{}", std::env::args().nth(1).ok_or("no socket")?);
    let consumer = Consumer {
        client: WorkloadApiClient::connect_to(&address).await?,
        x509: X509Source::builder().endpoint(&address).build().await?,
        jwt: JwtSource::builder().endpoint(&address).build().await?,
    };
    for line in std::io::stdin().lines() {
        match consumer.execute(&line?.split(' ').collect::<Vec<_>>()).await {
            Ok(result) => println!("ok {result}"),
            Err(error) => println!("error {error:?}"),
        }
    }
    Ok(())
}
