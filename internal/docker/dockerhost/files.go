package dockerhost

import (
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/skep/skep/internal/lib/textfile"
)

// maxFile is the size in bytes that no file of docker's configuration exceeds.
const maxFile = 4 << 20

// configFile is the part of docker's config.json that matters here.
type configFile struct {
	CurrentContext string            `json:"currentContext"`
	HTTPHeaders    map[string]string `json:"HttpHeaders"`
}

func readConfig(dir string) (configFile, error) {
	var config configFile
	err := readJSON(filepath.Join(dir, "config.json"), &config)
	if errors.Is(err, fs.ErrNotExist) {
		return config, nil
	}
	return config, err
}

// contextFile is the part of a docker context that matters here.
type contextFile struct {
	Name      string
	Metadata  struct{ Description string }
	Endpoints map[string]struct {
		Host          string
		SkipTLSVerify bool
	}
}

// contextID returns the name of the directories with the files of a docker context.
func contextID(name string) string {
	sum := sha256.Sum256([]byte(name))
	return hex.EncodeToString(sum[:])
}

func contextPath(dir, name string) string {
	return filepath.Join(dir, "contexts", "meta", contextID(name), "meta.json")
}

// fromContext returns the endpoint of a docker context.
func fromContext(dir, name string) (*Endpoint, error) {
	var file contextFile
	err := readJSON(contextPath(dir, name), &file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("there is no docker context %q in %s: docker context ls shows those that exist", name, dir)
	}
	if err != nil {
		return nil, fmt.Errorf("docker context %q: %w", name, err)
	}
	docker := file.Endpoints["docker"]
	if docker.Host == "" {
		return nil, fmt.Errorf("docker context %q has no Docker API", name)
	}
	e := &Endpoint{Context: name}
	certificates := filepath.Join(dir, "contexts", "tls", contextID(name), "docker")
	_, err = os.Stat(certificates)
	secure := err == nil || docker.SkipTLSVerify
	if e.Host, err = complete(docker.Host, secure); err == nil && secure && strings.HasPrefix(e.Host, "tcp://") {
		e.tls, err = tlsConfig(certificates, docker.SkipTLSVerify)
	}
	if err != nil {
		return nil, fmt.Errorf("docker context %q: %w", name, err)
	}
	return e, nil
}

// tlsConfig returns the configuration from ca.pem, cert.pem and key.pem in dir. Without ca.pem, the
// system's authorities are trusted; without the others, the client has no certificate.
func tlsConfig(dir string, skipVerify bool) (*tls.Config, error) {
	config := &tls.Config{InsecureSkipVerify: skipVerify} // the user asks for it, as with docker
	authorities, err := readFile(filepath.Join(dir, "ca.pem"))
	switch {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		return nil, err
	default:
		config.RootCAs = x509.NewCertPool()
		if !config.RootCAs.AppendCertsFromPEM(authorities) {
			return nil, fmt.Errorf("%s has no certificate in PEM format", filepath.Join(dir, "ca.pem"))
		}
	}
	certificate, err := readFile(filepath.Join(dir, "cert.pem"))
	if errors.Is(err, fs.ErrNotExist) {
		return config, nil
	}
	if err != nil {
		return nil, err
	}
	key, err := readFile(filepath.Join(dir, "key.pem"))
	if err != nil {
		return nil, err
	}
	pair, err := tls.X509KeyPair(certificate, key)
	if err != nil {
		return nil, fmt.Errorf("cert.pem and key.pem in %s: %w", dir, err)
	}
	config.Certificates = []tls.Certificate{pair}
	return config, nil
}

func readJSON(path string, into any) error {
	text, err := readFile(path)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(text, into); err != nil {
		return fmt.Errorf("%s is not the JSON that docker writes: %w", path, err)
	}
	return nil
}

func readFile(path string) ([]byte, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	text, err := textfile.Read(file, maxFile)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", path, err)
	}
	return text, nil
}
