package client

import (
	"crypto/tls"

	"etcd.alt/internal/cert"
)

// TLSFiles returns a function for Config.GetTLS that reads a certificate, its key, and CA certificates from PEM
// files. If a file is replaced, new connections use the new content, or the last valid content if the new one is
// invalid. Open connections are kept. An empty path means no file. Without a CA file, the system's CAs are
// trusted.
func TLSFiles(certificate, key, authorities string) (func() *tls.Config, error) {
	c, err := cert.NewClient(cert.ClientOptions{Files: cert.Files{
		Cert: certificate, CertName: "certificate", Key: key, KeyName: "key", CA: authorities, CAName: "authorities",
	}})
	if err != nil {
		return nil, err
	}
	return c.Config, nil
}
