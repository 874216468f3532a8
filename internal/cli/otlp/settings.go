package otlp

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/text/textfile"
)

const (
	tracesPath      = "/v1/traces"
	defaultEndpoint = "http://localhost:4318"
	defaultTimeout  = 10 * time.Second
)

// variables are the program's environment.  The exporter reads some variables itself, but it skips
// invalid values, and it ignores the TLS and timeout variables when it is given an HTTP client.
type variables map[string]string

// exporter returns the name and value of a setting of the exporter.  The variable for traces takes
// precedence over that for all signals.
func (v variables) exporter(setting string) (name, value string) {
	name = "OTEL_EXPORTER_OTLP_TRACES_" + setting
	if strings.TrimSpace(v[name]) == "" {
		name = "OTEL_EXPORTER_OTLP_" + setting
	}
	return name, strings.TrimSpace(v[name])
}

func (v variables) isDisabled() bool {
	return strings.EqualFold(strings.TrimSpace(v["OTEL_SDK_DISABLED"]), "true")
}

// collectorURL returns the collector URL that the variables configure, or nil if they do not enable
// tracing.
func (v variables) collectorURL() (*url.URL, error) {
	name, endpoint := v.exporter("ENDPOINT")
	exporters := strings.ToLower(strings.ReplaceAll(v["OTEL_TRACES_EXPORTER"], " ", ""))
	switch {
	case exporters == "none", exporters == "" && endpoint == "":
		return nil, nil
	case exporters != "" && !slices.Contains(strings.Split(exporters, ","), "otlp"):
		return nil, fmt.Errorf("OTEL_TRACES_EXPORTER is %q: only otlp and none are supported", exporters)
	}
	if name, protocol := v.exporter("PROTOCOL"); !slices.Contains([]string{"", "http/protobuf", "http/json"}, strings.ToLower(protocol)) {
		return nil, fmt.Errorf("%s is %q: only http/protobuf and http/json are supported, usually at port 4318", name, protocol)
	}
	u, err := parseURL(cmp.Or(endpoint, defaultEndpoint))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	if name != "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT" { // the traces endpoint is used unchanged
		u.Path = strings.TrimSuffix(u.Path, "/") + tracesPath
	}
	return u, nil
}

// endpointURL returns the URL for [Options].Endpoint: an address, or a URL, to which OTLP's path is added.
func endpointURL(endpoint string) (*url.URL, error) {
	if !strings.Contains(endpoint, "://") {
		if _, _, err := net.SplitHostPort(endpoint); err != nil {
			if e, ok := errors.AsType[*net.AddrError](err); ok && strings.Contains(endpoint, "@") {
				return nil, errors.New(e.Err) // omit the address, which contains a password
			}
			return nil, err
		}
		endpoint = "http://" + endpoint
	}
	u, err := parseURL(endpoint)
	if err != nil {
		return nil, err
	}
	if !strings.HasSuffix(u.Path, tracesPath) {
		u.Path = strings.TrimSuffix(u.Path, "/") + tracesPath
	}
	return u, nil
}

// parseURL parses an http or https URL.  Its errors never show a password.
func parseURL(text string) (*url.URL, error) {
	u, err := url.Parse(text)
	hidesPassword := err == nil && u.Host != ""
	switch {
	case !hidesPassword && strings.Contains(text, "@"):
		return nil, errors.New("invalid URL: percent-encode special characters in the user name and password")
	case err != nil:
		return nil, err
	case u.Host == "", u.Scheme != "http" && u.Scheme != "https":
		return nil, fmt.Errorf("%q is no http or https URL", u.Redacted())
	}
	return u, nil
}

// headers returns the HTTP headers for the collector.  Its error never quotes them, since they hold
// credentials.
func (v variables) headers() (map[string]string, error) {
	list := cmp.Or(v["OTEL_EXPORTER_OTLP_TRACES_HEADERS"], v["OTEL_EXPORTER_OTLP_HEADERS"])
	headers := map[string]string{}
	for pair := range strings.SplitSeq(list, ",") {
		if pair == "" {
			continue
		}
		header, encoded, hasValue := strings.Cut(pair, "=")
		value, err := url.PathUnescape(strings.TrimSpace(encoded))
		if err != nil || !hasValue {
			name, _ := v.exporter("HEADERS")
			return nil, fmt.Errorf("%s: want NAME=VALUE,NAME=VALUE", name)
		}
		headers[http.CanonicalHeaderKey(strings.TrimSpace(header))] = value
	}
	return headers, nil
}

// timeout returns the timeout of one request.  As in the specification, an invalid value means the
// default.
func (v variables) timeout() time.Duration {
	_, value := v.exporter("TIMEOUT")
	millis, err := strconv.ParseUint(value, 10, 31)
	if err != nil {
		return defaultTimeout
	}
	return time.Duration(millis) * time.Millisecond
}

// tlsConfig returns the configuration for an https collector.
func (v variables) tlsConfig() (*tls.Config, error) {
	config := new(tls.Config)
	if name, file := v.exporter("CERTIFICATE"); file != "" {
		pem, err := textfile.ReadPEM(file)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		config.RootCAs = x509.NewCertPool()
		if !config.RootCAs.AppendCertsFromPEM(pem) {
			return nil, fmt.Errorf("%s: %s has no PEM certificate", name, file)
		}
	}
	certName, certFile := v.exporter("CLIENT_CERTIFICATE")
	keyName, keyFile := v.exporter("CLIENT_KEY")
	if certFile == "" && keyFile == "" {
		return config, nil
	}
	if certFile == "" || keyFile == "" {
		return nil, fmt.Errorf("%s and %s: set both, or neither", certName, keyName)
	}
	// The files are read for each connection, because a node outlives its certificates.
	config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
		pair, err := textfile.ReadKeyPair(certFile, keyFile)
		if err != nil {
			return nil, fmt.Errorf("%s and %s: %w", certName, keyName, err)
		}
		return &pair, nil
	}
	_, err := config.GetClientCertificate(nil)
	return config, err
}
