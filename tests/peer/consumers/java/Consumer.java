// SPDX-License-Identifier: Apache-2.0

import io.spiffe.svid.jwtsvid.JwtSvid;
import io.spiffe.svid.x509svid.X509SvidValidator;
import io.spiffe.workloadapi.DefaultJwtSource;
import io.spiffe.workloadapi.DefaultWorkloadApiClient;
import io.spiffe.workloadapi.DefaultX509Source;
import io.spiffe.workloadapi.JwtSource;
import io.spiffe.workloadapi.JwtSourceOptions;
import io.spiffe.workloadapi.WorkloadApiClient;
import io.spiffe.workloadapi.X509Source;
import java.io.ByteArrayInputStream;
import java.security.cert.CertificateFactory;
import java.security.cert.X509Certificate;
import java.util.ArrayList;
import java.util.Base64;
import java.util.List;
import java.util.Scanner;
import java.util.Set;

/** A workload on java-spiffe. tests/e2e/lib/consumers.py describes the protocol. The argument is the socket. */
record Consumer(WorkloadApiClient client, X509Source x509, JwtSource jwt) {
    void verify(List<String> encoded) throws Exception {
        var chain = new ArrayList<X509Certificate>();
        for (String text : encoded) {
            var der = new ByteArrayInputStream(Base64.getDecoder().decode(text));
            chain.add((X509Certificate) CertificateFactory.getInstance("X.509").generateCertificate(der));
        }
        X509SvidValidator.verifyChain(chain, x509);
    }

    String execute(List<String> words) throws Exception {
        return switch (words.getFirst()) {
            case "svid" -> Base64.getEncoder().encodeToString(x509.getX509Svid().getLeaf().getEncoded());
            case "token" -> jwt.fetchJwtSvid(words.get(1)).getToken();
            case "verify" -> {
                verify(words.subList(2, words.size()));
                yield "";
            }
            case "validate" -> {
                JwtSvid.parseAndValidate(words.get(3), jwt, Set.of(words.get(2)));
                yield "";
            }
            case "fetch" -> {
                for (int left = Integer.parseInt(words.get(1)); left > 0; left--) {
                    client.fetchX509Context();
                }
                yield "";
            }
            default -> throw new AssertionError("unknown command " + words.getFirst());
        };
    }

    public static void main(String[] arguments) throws Exception {
        var client = DefaultWorkloadApiClient.newClient(
            DefaultWorkloadApiClient.ClientOptions.builder().spiffeSocketPath("unix://" + arguments[0]).build());
        var x509Options = DefaultX509Source.X509SourceOptions.builder().workloadApiClient(client).build();
        var jwtOptions = JwtSourceOptions.builder().workloadApiClient(client).build();
        var consumer = new Consumer(client, DefaultX509Source.newSource(x509Options),
                                    DefaultJwtSource.newSource(jwtOptions));
        for (var commands = new Scanner(System.in); commands.hasNextLine();) {
            try {
                System.out.println("ok " + consumer.execute(List.of(commands.nextLine().split(" "))));
            } catch (Exception error) {
                System.out.println(("error " + error + ": " + error.getCause()).replace('\n', ' '));
            }
        }
        System.exit(0);
    }
}
