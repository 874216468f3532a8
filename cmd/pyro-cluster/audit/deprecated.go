package audit

import (
	"log/slog"

	"github.com/pyro-cluster/pyro-cluster/internal/node/audit"
)

// Record is a line of the log, without its chain.
//
// Deprecated: This package is for the command "audit".  A node writes its log if
// server.Config.AuditLog is set.
type Record = audit.Record

// Log appends records to a file.
//
// Deprecated: This package is for the command "audit".  A node writes its log if
// server.Config.AuditLog is set.
type Log = audit.Log

// Summary is the result of [Verify].
//
// Deprecated: This package is for the command "audit".  A node writes its log if
// server.Config.AuditLog is set.
type Summary = audit.Summary

// Open opens or creates a log.
//
// Deprecated: This package is for the command "audit".  A node writes its log if
// server.Config.AuditLog is set.
func Open(path string, log *slog.Logger) (*Log, error) { return audit.Open(path, log) }

// Verify checks the hash chain of a log's files, the oldest first.
//
// Deprecated: Run "pyro-cluster audit".
func Verify(files ...string) (Summary, error) { return audit.Verify(files...) }
