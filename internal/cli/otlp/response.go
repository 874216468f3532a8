package otlp

import (
	"errors"
	"net/http"
	"strconv"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
)

// maxRetryAfter bounds the pause that a collector can ask for, so that one wrong header does not
// end tracing until the next restart.
const maxRetryAfter = 10 * time.Minute

// retryAfter returns the pause that a Retry-After header asks for (RFC 9110, 10.2.3), or 0.
func retryAfter(value string) time.Duration {
	if seconds, err := strconv.ParseUint(value, 10, 64); err == nil {
		return time.Duration(min(seconds, uint64(maxRetryAfter/time.Second))) * time.Second
	}
	if at, err := http.ParseTime(value); err == nil {
		return min(max(time.Until(at), 0), maxRetryAfter)
	}
	return 0
}

// followRedirect follows the redirects that keep the request's body.  After any other one the
// collector would answer a GET with success, and have no spans.
func followRedirect(r *http.Request, via []*http.Request) error {
	if r.Method != http.MethodPost {
		return http.ErrUseLastResponse
	}
	if len(via) >= 10 {
		return errors.New("too many redirects")
	}
	return nil
}

// partialSuccess reads an ExportTraceServiceResponse, whose Go package belongs to gRPC:
//
//	partial_success = 1 { int64 rejected_spans = 1; string error_message = 2; }
//
// A body that is no such message rejects nothing.
func partialSuccess(body []byte) (rejected uint64, message string) {
	partial, _ := protowire.ConsumeBytes(field(body, 1, protowire.BytesType))
	rejected, _ = protowire.ConsumeVarint(field(partial, 1, protowire.VarintType))
	message, _ = protowire.ConsumeString(field(partial, 2, protowire.BytesType))
	return rejected, message
}

// field returns the encoded value of a field of a protobuf message, or nil.
func field(message []byte, number protowire.Number, kind protowire.Type) []byte {
	for {
		n, k, tag := protowire.ConsumeTag(message)
		if tag < 0 {
			return nil
		}
		size := protowire.ConsumeFieldValue(n, k, message[tag:])
		if size < 0 {
			return nil
		}
		if n == number && k == kind {
			return message[tag : tag+size]
		}
		message = message[tag+size:]
	}
}
