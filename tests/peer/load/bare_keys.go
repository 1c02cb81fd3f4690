package main

// The command "svid -mode keys" requests X509-SVIDs as trefoil-agent does, with public keys instead of CSRs.

import (
	"crypto/x509"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/emptypb"
)

func signKeys(r *row, cc []*grpc.ClientConn, ids [][]string) error {
	var keys [256][]byte
	for i := range keys {
		_, key := newCSR()
		der, err := x509.MarshalPKIXPublicKey(key.Public())
		check(err)
		keys[i] = der
	}
	defer r.print()
	return run(r, func(w, i int) (int, error) {
		var request, response emptypb.Empty // they carry the fields as unknown ones
		fields := withNumber(nil, 3, 1)
		for k := i * *batch; k < (i+1)**batch; k++ {
			key := withBytes(nil, 1, []byte(ids[w][k%len(ids[w])]))
			fields = withBytes(fields, 4, withBytes(key, 2, keys[k%len(keys)]))
		}
		request.ProtoReflect().SetUnknown(fields)
		err := cc[w].Invoke(ctx, syncPath, &request, &response)
		results := parseSyncResponse(response.ProtoReflect().GetUnknown()).results
		for _, result := range results {
			if fieldAt(result, 2) == nil {
				return 0, errNoSVID
			}
		}
		return len(results), err
	})
}
