// Package security has the credentials of all connections of the store. build.sh makes the library dial with them.
package security

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
)

// Files is the table [security] of TiKV's configuration.
type Files struct {
	CA   string `toml:"ca-path"`
	Cert string `toml:"cert-path"`
	Key  string `toml:"key-path"`
}

var settings *tls.Config // nil: plain text

// Use switches TLS on, unless no file is named. Like TiKV, the store then demands a certificate of every client.
func Use(files Files) error {
	if files == (Files{}) {
		return nil
	}
	own, err := tls.LoadX509KeyPair(files.Cert, files.Key)
	if err != nil {
		return fmt.Errorf("security.cert-path and security.key-path: %w", err)
	}
	ca, err := os.ReadFile(files.CA)
	if err != nil {
		return fmt.Errorf("security.ca-path: %w", err)
	}
	trusted := x509.NewCertPool()
	if !trusted.AppendCertsFromPEM(ca) {
		return fmt.Errorf("security.ca-path: %s contains no certificate", files.CA)
	}
	settings = &tls.Config{
		Certificates: []tls.Certificate{own},
		RootCAs:      trusted,
		ClientCAs:    trusted,
		ClientAuth:   tls.RequireAndVerifyClientCert,
	}
	return nil
}

// Dial takes the place of grpc.WithInsecure in the library.
func Dial() grpc.DialOption {
	if settings == nil {
		return grpc.WithInsecure()
	}
	return grpc.WithTransportCredentials(credentials.NewTLS(settings))
}

// Serve is the option of a gRPC server.
func Serve() grpc.ServerOption {
	if settings == nil {
		return grpc.EmptyServerOption{}
	}
	return grpc.Creds(credentials.NewTLS(settings))
}
