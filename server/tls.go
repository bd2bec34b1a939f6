package server

import (
	"crypto/tls"
	"fmt"
	"net/url"
	"path/filepath"
	"slices"
	"strings"

	"go.uber.org/zap"

	"etcd.alt/internal/cert"
)

// secure reports whether the listener of a URL uses TLS.
func secure(u url.URL) bool { return u.Scheme == "https" || u.Scheme == "unixs" }

// checkTLS refuses conflicting or incomplete TLS settings. It does not read the files; Start does.
func (v *validator) checkTLS() {
	if err := v.TLSProtocol.Validate(); err != nil {
		v.refuse(err.Error(), "tls-min-version", "tls-max-version", "cipher-suites")
	}
	for _, pair := range []struct{ cert, key, certName, keyName string }{
		{v.ClientCertFile, v.ClientKeyFile, "cert-file", "key-file"},
		{v.DialCertFile, v.DialKeyFile, "client-cert-file", "client-key-file"},
		{v.PeerCertFile, v.PeerKeyFile, "peer-cert-file", "peer-key-file"},
		{v.PeerClientCertFile, v.PeerClientKeyFile, "peer-client-cert-file", "peer-client-key-file"},
	} {
		switch {
		case pair.cert != "" && pair.key == "":
			v.refuse("--"+pair.keyName+" is required, too", pair.certName)
		case pair.cert == "" && pair.key != "":
			v.refuse("--"+pair.certName+" is required, too", pair.keyName)
		}
	}
	noClientPair, noPeerPair := v.ClientCertFile == "" && !v.ClientAutoTLS, v.PeerCertFile == "" && !v.makesPeerPair()
	for _, l := range []struct {
		setting, kind, names string
		urls                 []url.URL
		none                 bool
	}{
		{"listen-peer-urls", "peer", "--peer-cert-file, --peer-key-file", v.ListenPeerURLs, noPeerPair},
		{"listen-client-urls", "client", "--cert-file, --key-file", v.ListenClientURLs, noClientPair},
		{"listen-client-http-urls", "client", "--cert-file, --key-file", v.ListenClientHTTPURLs, noClientPair},
		{"listen-metrics-urls", "metrics", "--cert-file, --key-file", v.ListenMetricsURLs, noClientPair},
		{"listen-console-urls", "console", "--cert-file, --key-file", v.ListenConsoleURLs, noClientPair},
	} {
		if i := slices.IndexFunc(l.urls, secure); i >= 0 && l.none {
			v.refuse(fmt.Sprintf("TLS key/cert (%s) must be provided for %s url %s with HTTPS scheme", l.names, l.kind, l.urls[i].String()), l.setting)
		}
	}
	if noPeerPair && v.PeerAutoTLS && slices.ContainsFunc(v.ListenPeerURLs, secure) {
		v.refuse("no member would accept a self-signed certificate beside --peer-client-cert-auth or --peer-trusted-ca-file", "peer-auto-tls")
	}
	for _, u := range v.ListenClientHTTPURLs {
		if shared(v.ListenClientURLs, u) && servesBoth(v.ListenClientURLs, u) != servesBoth(v.ListenClientHTTPURLs, u) {
			v.refuse(u.Host+" is also in --listen-client-urls, so it must have the same schemes in both lists", "listen-client-http-urls")
		}
	}
	if err := v.clientAllow().Validate(); err != nil {
		v.refuse(err.Error(), "client-cert-allowed-hostname", "client-transport-security.allowed-cn")
	}
	if err := v.PeerAllow.Validate(); err != nil {
		v.refuse(err.Error(), "peer-cert-allowed-cn", "peer-cert-allowed-hostname")
	}
}

// asksClients reports whether clients need a certificate.
func (c *Config) asksClients() bool { return c.ClientCertAuth || c.ClientTrustedCAFile != "" }

// asksPeers reports whether members that dial this one need a certificate.
func (c *Config) asksPeers() bool { return c.PeerClientCertAuth || c.PeerTrustedCAFile != "" }

// clientAllow returns the names that client certificates must have. There is no restriction if
// clients are not asked for a certificate.
func (c *Config) clientAllow() *cert.Names {
	if !c.asksClients() {
		return &cert.Names{}
	}
	return &c.ClientAllow
}

// makesPeerPair reports whether the member uses a self-signed peer certificate. It never does if peers
// must present a certificate signed by a CA, because no member would accept a self-signed one.
func (c *Config) makesPeerPair() bool { return c.PeerAutoTLS && c.PeerCertFile == "" && !c.asksPeers() }

// selfSigned describes a self-signed certificate for listeners, at upstream's path in the data
// directory. It returns nil if wanted is false.
func (c *Config) selfSigned(wanted bool, setting, name string, urls ...url.URL) *cert.SelfSigned {
	if !wanted {
		return nil
	}
	hosts := []string{"localhost"}
	for _, u := range urls {
		if !strings.HasPrefix(u.Scheme, "unix") {
			hosts = append(hosts, u.Hostname())
		}
	}
	return &cert.SelfSigned{Dir: filepath.Join(c.directory(), "fixtures", name), Hosts: hosts, Years: c.SelfSignedYears, Setting: setting}
}

// clientTLS returns the TLS configuration of the client, console and metrics listeners, or nil
// if none of them uses TLS. In either case it warns about settings without effect.
func (c *Config) clientTLS(logger *zap.Logger) (*tls.Config, error) {
	if err := c.checkDialPair(); err != nil {
		return nil, err
	}
	needed := slices.ContainsFunc(c.ListenMetricsURLs, secure)
	for _, u := range slices.Concat(c.ListenClientURLs, c.ListenClientHTTPURLs, c.ListenConsoleURLs) {
		if secure(u) {
			needed = true
			continue
		}
		if c.ClientCertFile != "" || c.ClientAutoTLS {
			logger.Warn("--cert-file, --key-file or --auto-tls are set, but ignored on this plain URL", zap.String("url", u.String()))
		}
		if c.ClientCertAuth || c.ClientTrustedCAFile != "" {
			logger.Warn("clients of this plain URL are not asked for a certificate", zap.String("url", u.String()))
		}
	}
	if !needed {
		return nil, nil
	}
	if c.ClientAutoTLS && c.ClientCertFile != "" {
		logger.Warn("--auto-tls is ignored: there is --cert-file")
	}
	s, err := cert.NewServer(cert.ServerOptions{
		Files:          c.clientFiles(),
		SelfSigned:     c.selfSigned(c.ClientAutoTLS, "--auto-tls", "client", slices.Concat(c.ListenClientURLs, c.ListenClientHTTPURLs, c.ListenConsoleURLs, c.ListenMetricsURLs, c.AdvertiseClientURLs)...),
		ClientCertAuth: c.ClientCertAuth,
		Allow:          *c.clientAllow(),
		Protocol:       c.TLSProtocol,
		NextProtos:     []string{"h2", "http/1.1"},
		Logger:         logger,
	})
	if err != nil {
		return nil, err
	}
	return s.Config(), nil
}

// clientFiles returns the TLS files of the client listeners. The CRL is left out if clients are not
// asked for a certificate.
func (c *Config) clientFiles() cert.Files {
	f := cert.Files{Cert: c.ClientCertFile, Key: c.ClientKeyFile, CA: c.ClientTrustedCAFile, CRL: c.ClientCRLFile}
	if !c.asksClients() {
		f.CRL = ""
	}
	return f
}

// checkDialPair checks that --client-cert-file and --client-key-file, the key pair for dialing client
// ports, can be loaded. The member has no other use for them.
func (c *Config) checkDialPair() error {
	_, err := cert.NewClient(cert.ClientOptions{Files: cert.Files{
		Cert: c.DialCertFile, CertName: "--client-cert-file",
		Key: c.DialKeyFile, KeyName: "--client-key-file",
	}})
	return err
}

// peerTLS returns the TLS configuration of the peer listeners, or nil if none of them uses TLS.
// In either case it warns about settings without effect.
func (c *Config) peerTLS(logger *zap.Logger) (*tls.Config, error) {
	for _, u := range c.ListenPeerURLs {
		if secure(u) {
			continue
		}
		if c.PeerCertFile != "" || c.PeerAutoTLS {
			logger.Warn("--peer-cert-file, --peer-key-file or --peer-auto-tls are set, but ignored on this plain URL", zap.String("url", u.String()))
		}
		if c.PeerClientCertAuth || c.PeerTrustedCAFile != "" {
			logger.Warn("other members are not asked for a certificate on this plain URL, whatever --peer-client-cert-auth and --peer-trusted-ca-file say", zap.String("url", u.String()))
		}
	}
	if !slices.ContainsFunc(c.ListenPeerURLs, secure) {
		return nil, nil
	}
	if c.PeerAutoTLS && c.PeerCertFile != "" {
		logger.Warn("--peer-auto-tls is ignored: there is --peer-cert-file")
	}
	files, allow := c.peerFiles(), c.PeerAllow
	if !c.asksPeers() {
		files.CRL, allow = "", cert.Names{}
	}
	s, err := cert.NewServer(cert.ServerOptions{
		Files:          files,
		SelfSigned:     c.selfSigned(c.makesPeerPair(), "--peer-auto-tls", "peer", slices.Concat(c.ListenPeerURLs, c.InitialAdvertisePeerURLs)...),
		ClientCertAuth: c.PeerClientCertAuth,
		Allow:          allow,
		CheckOrigin:    !c.PeerSkipOrigin,
		Protocol:       c.TLSProtocol,
		NextProtos:     []string{"http/1.1"},
		Logger:         logger,
	})
	if err != nil {
		return nil, err
	}
	return s.Config(), nil
}

// peerClientTLS returns a source of TLS configurations for dialing other members, even if this member
// has no https URL. If the member uses a self-signed certificate, it accepts any server certificate,
// because those of the other members cannot be verified.
func (c *Config) peerClientTLS(logger *zap.Logger) (func() *tls.Config, error) {
	files := c.peerFiles()
	if c.PeerClientCertFile != "" {
		files.Cert, files.CertName = c.PeerClientCertFile, "--peer-client-cert-file"
		files.Key, files.KeyName = c.PeerClientKeyFile, "--peer-client-key-file"
	}
	client, err := cert.NewClient(cert.ClientOptions{Files: files, Allow: c.PeerAllow, SkipVerify: c.makesPeerPair(), Protocol: c.TLSProtocol, Logger: logger})
	if err != nil {
		return nil, err
	}
	return client.Config, nil
}

func (c *Config) peerFiles() cert.Files {
	return cert.Files{
		Cert: c.PeerCertFile, CertName: "--peer-cert-file",
		Key: c.PeerKeyFile, KeyName: "--peer-key-file",
		CA: c.PeerTrustedCAFile, CAName: "--peer-trusted-ca-file",
		CRL: c.PeerCRLFile, CRLName: "--peer-crl-file",
	}
}
