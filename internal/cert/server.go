package cert

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/binary"
	"fmt"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"
)

// ServerOptions has the TLS settings of listeners.
type ServerOptions struct {
	Files Files
	// SelfSigned, if set, generates the certificate if Files has none.
	SelfSigned *SelfSigned
	// ClientCertAuth requires a certificate from every client, signed by Files.CA or, without one,
	// by a CA of the system. If Files.CA is set, a certificate is required even without
	// ClientCertAuth.
	ClientCertAuth bool
	// Allow restricts the accepted client certificates.
	Allow Names
	// CheckOrigin refuses a certificate with host names or addresses if the client connects
	// from none of them.
	CheckOrigin bool
	Protocol    Protocol
	// NextProtos has the protocols for ALPN, the preferred one first.
	NextProtos []string
	// Logger logs changes of the files, and refused certificates that have a valid signature.
	// It may be nil.
	Logger *zap.Logger
}

// Demands reports whether clients need a certificate.
func (o *ServerOptions) Demands() bool { return o.ClientCertAuth || o.Files.CA != "" }

// Server has the TLS configuration of listeners. It has no goroutine and needs no Close.
type Server struct {
	options ServerOptions
	files   *follower
	config  *tls.Config
	logger  *zap.Logger

	mu struct {
		sync.Mutex
		current *inForce             // nil before the first handshake
		refused map[string]time.Time // when each error was last logged
	}
}

// inForce has the configuration for one generation of the files.
type inForce struct {
	*material
	generation int
	config     *tls.Config
}

// NewServer reads the files. An error names the file and the setting.
func NewServer(o ServerOptions) (*Server, error) {
	o.Files = o.Files.withDefaults()
	if o.Files.Cert != "" || o.Files.Key != "" {
		o.SelfSigned = nil
	} else if o.SelfSigned == nil {
		return nil, fmt.Errorf("%s and %s are needed to serve TLS", o.Files.CertName, o.Files.KeyName)
	}
	if err := o.Protocol.Validate(); err != nil {
		return nil, err
	}
	if err := o.Allow.Validate(); err != nil {
		return nil, err
	}
	if o.Files.CRL != "" && !o.Demands() {
		return nil, fmt.Errorf("%s lists revoked certificates, but the server requests none: %s is missing", o.Files.CRLName, o.Files.CAName)
	}
	files, err := follow(o.Files, o.SelfSigned, o.Logger)
	if err != nil {
		return nil, err
	}
	s := &Server{options: o, files: files, logger: files.logger}
	// Each handshake calls configFor for the present configuration. All session tickets are
	// encrypted with the keys of s.config.
	s.config = s.make(files.mu.good, files.mu.generation).config
	s.config.GetConfigForClient = s.configFor
	return s, nil
}

// Config returns the configuration for any number of listeners. The caller must not change it.
func (s *Server) Config() *tls.Config { return s.config }

// configFor returns the configuration of one handshake.
func (s *Server) configFor(hello *tls.ClientHelloInfo) (*tls.Config, error) {
	f := s.inForce()
	c := f.config.Clone()
	ctx, remote := hello.Context(), hello.Conn.RemoteAddr()
	c.VerifyConnection = func(state tls.ConnectionState) error { return s.admit(ctx, f.material, remote, &state) }
	return c, nil
}

func (s *Server) inForce() *inForce {
	m, generation := s.files.now()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.current == nil || generation > s.mu.current.generation {
		s.mu.current = s.make(m, generation)
	}
	return s.mu.current
}

func (s *Server) make(m *material, generation int) *inForce {
	c := &tls.Config{Certificates: []tls.Certificate{*m.pair}, NextProtos: s.options.NextProtos}
	s.options.Protocol.apply(c)
	if s.options.Demands() {
		c.ClientAuth = tls.RequireAndVerifyClientCert
		c.ClientCAs = m.pool
	}
	// A resumed session relies on the checks of its first handshake. So its ticket is marked with
	// the generation of the files, and is valid only for that generation.
	mark := binary.BigEndian.AppendUint64([]byte("etcd.alt/files/"), uint64(generation))
	c.WrapSession = func(state tls.ConnectionState, session *tls.SessionState) ([]byte, error) {
		if !marked(session, mark) {
			session.Extra = append(session.Extra, mark)
		}
		return s.config.EncryptTicket(state, session)
	}
	c.UnwrapSession = func(ticket []byte, state tls.ConnectionState) (*tls.SessionState, error) {
		session, err := s.config.DecryptTicket(ticket, state)
		if err != nil || session == nil || !marked(session, mark) {
			return nil, err // a complete handshake follows
		}
		return session, nil
	}
	return &inForce{material: m, generation: generation, config: c}
}

func marked(s *tls.SessionState, mark []byte) bool {
	return slices.ContainsFunc(s.Extra, func(b []byte) bool { return bytes.Equal(b, mark) })
}

// admit checks a client certificate that crypto/tls has verified: its revocation, its names and, if
// CheckOrigin is set, the client's address.
func (s *Server) admit(ctx context.Context, m *material, remote net.Addr, state *tls.ConnectionState) error {
	if len(state.VerifiedChains) == 0 {
		return nil // no certificate is required
	}
	err := m.judge(&s.options.Allow, state)
	if err == nil && s.options.CheckOrigin {
		err = checkOrigin(ctx, state.PeerCertificates[0], remote)
	}
	if err != nil {
		s.refuse(remote, err)
	}
	return err
}

// judge returns an error if a verified certificate is revoked or has none of the allowed names.
func (m *material) judge(allow *Names, state *tls.ConnectionState) error {
	var err error
	for _, chain := range state.VerifiedChains {
		if err = m.crl.check(chain); err == nil {
			break // one valid chain is enough
		}
	}
	if err == nil {
		err = allow.check(state.PeerCertificates[0])
	}
	return err
}

// mostRefusals limits the lines about refused certificates in a minute.
const mostRefusals = 100

// refuse logs a refused certificate, unless a line of the last minute had the same error.
func (s *Server) refuse(remote net.Addr, err error) {
	if s.isNewRefusal(err.Error(), time.Now()) {
		s.logger.Warn("refused certificate", zap.Stringer("remote-address", remote), zap.Error(err))
	}
}

// isNewRefusal reports whether an error must be logged now, and records it in that case.
func (s *Server) isNewRefusal(text string, now time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.mu.refused, func(_ string, at time.Time) bool { return now.Sub(at) >= time.Minute })
	if _, logged := s.mu.refused[text]; logged || len(s.mu.refused) == mostRefusals {
		return false
	}
	if s.mu.refused == nil {
		s.mu.refused = map[string]time.Time{}
	}
	s.mu.refused[text] = now
	return true
}
