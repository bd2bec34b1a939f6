package client

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
)

// maxLogins bounds the logins of one call.
const maxLogins = 3

// login holds the token that goes with every call.
type login struct {
	user, password string // empty if Config.Token is set
	// renewing is held by the goroutine that logs in.
	renewing chan struct{}
	mu       struct {
		sync.Mutex
		token   string
		failure error // of the last attempt to replace token
	}
}

// newLogin returns nil if Config has neither user nor token.
func newLogin(c Config) *login {
	if c.Username == "" && c.Token == "" {
		return nil
	}
	l := &login{user: c.Username, password: c.Password, renewing: make(chan struct{}, 1)}
	l.mu.token = c.Token
	return l
}

// current returns the token to send, "" for none.
func (l *login) current() string {
	if l == nil {
		return ""
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.mu.token
}

// renewable reports whether a new login is possible.
func (l *login) renewable() bool { return l != nil && l.user != "" }

func (l *login) set(token string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.token, l.mu.failure = token, nil
}

// failed records the error of an attempt to log in.
func (l *login) failed(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.failure = err
}

// interrupted returns the error for a call that has waited for a login until ctx ended.
func (l *login) interrupted(ctx context.Context) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.failure != nil {
		return &ended{ctx.Err(), "waiting for a login; the last attempt failed: " + l.mu.failure.Error()}
	}
	return &ended{ctx.Err(), "waiting for a login"}
}

// logInFirst gets the first token within DialTimeout. If the last answer by then came from a member without a private key, the error
// matches both errs.VerifyOnly and context.DeadlineExceeded. The caller may try again, because the signing member may be restarting.
func (c *Client) logInFirst(ctx context.Context) error {
	limited, cancel := context.WithTimeout(ctx, c.config.DialTimeout)
	defer cancel()
	err := c.authenticate(limited, "")
	c.auth.mu.Lock()
	defer c.auth.mu.Unlock()
	if err != nil && errors.Is(limited.Err(), context.DeadlineExceeded) && errors.Is(c.auth.mu.failure, errs.VerifyOnly) {
		return fmt.Errorf("%w: %w", context.DeadlineExceeded, c.auth.mu.failure)
	}
	return err
}

// logIn replaces the token with which a call was refused, unless another call has done so already.
//
// If ctx ends, the login continues for up to DialTimeout from its start. Otherwise a client would never get a token if the
// deadlines of all its calls are shorter than the hash of a password.
func (c *Client) logIn(ctx context.Context, refused string) error {
	select {
	case c.auth.renewing <- struct{}{}:
	case <-ctx.Done():
		return c.auth.interrupted(ctx)
	}
	if c.auth.current() != refused {
		<-c.auth.renewing
		return nil
	}
	detached, cancel := context.WithCancel(context.WithoutCancel(ctx))
	deadline, result := time.Now().Add(c.config.DialTimeout), make(chan error, 1)
	finish := func(err error) {
		cancel()
		<-c.auth.renewing
		result <- err
	}
	if !c.tasks.Go(func() { finish(c.authenticate(detached, refused)) }) {
		finish(ErrClosed)
	}
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
		time.AfterFunc(time.Until(deadline), cancel)
		return c.auth.interrupted(ctx)
	}
}

// authenticate gets the token that follows refused. If the cluster has authentication disabled, authenticate clears the token
// and returns nil. Only one call may run at a time.
func (c *Client) authenticate(ctx context.Context, refused string) error {
	req := &etcdserverpb.AuthenticateRequest{Name: c.auth.user, Password: c.auth.password}
	res := &etcdserverpb.AuthenticateResponse{}
	ctx = withOwnTurn(ctx)
	err := c.repeat(ctx, methodAuthenticate, func(string) error {
		err := c.invoke(ctx, c.conn, "", methodAuthenticate, req, res)
		if err != nil && ctx.Err() == nil {
			c.auth.failed(err)
		}
		return err
	})
	switch {
	case err == nil:
		c.auth.set(res.Token)
		return nil
	case errors.Is(err, errs.AuthNotEnabled), refused == "" && lacksAuthService(err):
		c.logger.Warn("authentication is disabled; ignoring user", zap.String("user", c.auth.user), zap.Error(err))
		c.auth.set("")
		return nil
	}
	return err
}

// lacksAuthService reports whether the error of a login may come from a server without the service Auth. It returns false
// if gRPC has derived the code from the HTTP status 404. The caller must check that the server has not issued a token.
func lacksAuthService(err error) bool {
	return status.Code(err) == codes.Unimplemented && !strings.Contains(err.Error(), "unexpected HTTP status code")
}

// tokenRefused reports whether a new login may help. A call with such an error has changed
// nothing, because permissions are checked first.
func tokenRefused(err error) bool {
	return errors.Is(err, errs.InvalidAuthToken) || errors.Is(err, errs.AuthOldRevision) || errors.Is(err, errs.UserEmpty)
}

// needsLogin reports whether a login may help a call that had token. If a call without a token was denied, authentication
// was enabled after the last login, and the member has judged the call by the client's certificate.
func needsLogin(token string, err error) bool {
	return tokenRefused(err) || token == "" && errors.Is(err, errs.PermissionDenied)
}
