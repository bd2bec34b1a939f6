package token

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// contents has the last usable content of each key file. So a damaged file does not prevent the removal of a key from another one.
type contents struct {
	pair    pair
	others  []key    // one for each file in Config.OtherSecrets
	listed  []key    // the keys of Config.KeySet
	ignored []string // the reason for each unusable key of Config.KeySet
}

// pair has the contents of the files that must match.
type pair struct {
	public  []publicFile // one for each file in Config.PublicKeys
	private any          // the private key or the secret; nil if there is none
	signer  key          // verifies the signatures of private
}

// load parses the configured files at the start. An error names the option and the file.
func (c *Config) load(files reading) (contents, error) {
	start := contents{
		pair:   pair{public: slices.Repeat([]publicFile{{cut: true}}, len(c.PublicKeys))}, // at the start, each file may be cut
		others: make([]key, len(c.OtherSecrets)),
	}
	loaded, failures := c.reload(files, start)
	if len(failures) > 0 {
		return contents{}, failures[0]
	}
	return loaded, nil
}

// reload parses the configured files. If a file cannot be used, its content stays as before, and failures has the reason.
func (c *Config) reload(files reading, before contents) (now contents, failures []error) {
	usable := func(err error) bool {
		if err != nil {
			failures = append(failures, err)
		}
		return err == nil
	}
	now = before
	now.pair.public, now.others = slices.Clone(before.pair.public), slices.Clone(before.others)
	for i, path := range c.PublicKeys {
		if file, err := c.reloadPublic(files, path, before.pair.public[i]); usable(err) {
			now.pair.public[i] = file
		}
	}
	if signer, private, err := c.loadSigner(files); usable(err) {
		now.pair.signer, now.pair.private = signer, private
	}
	if !usable(c.checkPair(now.pair)) {
		now.pair = before.pair
	}
	for i, path := range c.OtherSecrets {
		if secret, err := c.loadSecret(files, "other-secret", path); usable(err) {
			now.others[i] = secretKey(secret, c.SignMethod)
		}
	}
	if c.KeySet != "" {
		if keys, ignored, err := c.loadKeySet(files); usable(err) {
			now.listed, now.ignored = keys, ignored
		}
	}
	if n := len(now.pair.keys()) + len(now.listed); n > maxKeys {
		return c.withinLimit(now, before), append(failures, fmt.Errorf("there are %d keys in %s, and %d at most", n, strings.Join(c.paths(), ", "), maxKeys))
	}
	return now, failures
}

// withinLimit returns now with at most maxKeys keys. As far as needed, files that have gained keys get their previous
// content: first the JSON file, then the files of public keys from the last one on.
func (c *Config) withinLimit(now, before contents) contents {
	room := maxKeys - min(len(now.listed), len(before.listed))
	for i, previous := range slices.Backward(before.pair.public) {
		if len(now.pair.keys()) > room && len(now.pair.public[i].keys) > len(previous.keys) {
			now.pair.public[i] = previous
		}
	}
	if c.checkPair(now.pair) != nil {
		now.pair = before.pair
	}
	if len(now.pair.keys())+len(now.listed) > maxKeys {
		now.listed, now.ignored = before.listed, before.ignored
	}
	return now
}

// reloadPublic is like loadPublic, but refuses an incomplete PEM block, because the file may be half-written. If the file
// had such a block before, it is accepted, so that a key can be removed from it.
func (c *Config) reloadPublic(files reading, path string, before publicFile) (publicFile, error) {
	file, err := c.loadPublic(files, path)
	if err == nil && file.cut && !before.cut {
		err = c.failure("pub-key", path)(errors.New("it is damaged: a PEM block in it is incomplete"))
	}
	return file, err
}

// loadSigner parses the private key or the secret, if one is configured.
func (c *Config) loadSigner(files reading) (signer key, private any, err error) {
	switch {
	case c.sharesSecret():
		secret, err := c.loadSecret(files, "priv-key", c.PrivateKey)
		return secretKey(secret, c.SignMethod), secret, err
	case c.PrivateKey != "":
		return c.loadPrivate(files)
	}
	return key{}, nil, nil
}

// checkPair returns an error if no public key belongs to the private one.
func (c *Config) checkPair(p pair) error {
	if p.private == nil || slices.ContainsFunc(p.keys(), p.signer.same) {
		return nil
	}
	return fmt.Errorf("%s %s is not the private key of %s %s", c.option("priv-key"), c.PrivateKey, c.option("pub-key"), strings.Join(c.PublicKeys, ", "))
}

// keys returns the public keys. Without files of public keys, it returns the key of the signer.
func (p pair) keys() (keys []key) {
	if len(p.public) == 0 && p.private != nil {
		return []key{p.signer}
	}
	for _, file := range p.public {
		keys = append(keys, file.keys...)
	}
	return keys
}

// keySet returns a new set with all keys.
func (c contents) keySet() *keySet {
	keys, signer := slices.Concat(c.pair.keys(), c.others, c.listed), -1
	if c.pair.private != nil {
		signer = slices.IndexFunc(keys, c.pair.signer.same)
	}
	return newKeySet(keys, signer, c.pair.private)
}
