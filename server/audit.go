package server

import (
	"errors"
	"fmt"
	"net"
	"net/http"

	"github.com/pyro-cluster/pyro-cluster/acl"
	"github.com/pyro-cluster/pyro-cluster/cluster"
	"github.com/pyro-cluster/pyro-cluster/internal/node/audit"
	"github.com/pyro-cluster/pyro-cluster/internal/node/authn"
)

func (n *Node) openAudit() (err error) {
	if n.cfg.AuditLog == "" {
		return nil
	}
	n.audit, err = audit.Open(n.cfg.AuditLog, n.log)
	if err == nil {
		n.auditChanges = &audit.Follower{Log: n.audit, ClusterID: n.clusterID}
		return nil
	}
	if errors.Is(err, cluster.ErrNewerVersion) {
		return err
	}
	const f field = "AuditLog"
	return &ConfigError{Field: string(f), Err: err, problem: textf("%v", err), hint: textf("name a file that the node may write with %s", f)}
}

// clusterID returns "" until Raft is open, and the node has applied its cluster's first entry.
func (n *Node) clusterID() string {
	if raft := n.raft.Load(); raft != nil {
		return raft.LocalView().ClusterID()
	}
	return ""
}

// auditDecision records a refusal, or the action of an administrator.
func (n *Node) auditDecision(c acl.Caller, do acl.Action, name string, d acl.Decision) {
	if n.audit != nil {
		n.audit.Judged(c, do, name, d)
	}
}

// auditUnauthenticated records a request that the HTTP port refused for lack of credentials.
func (n *Node) auditUnauthenticated(r *http.Request) {
	const maxPath = 200 // the client controls the path's length
	c, _ := acl.CallerFrom(r.Context())
	n.auditDecision(c, "http", r.URL.Path[:min(len(r.URL.Path), maxPath)], acl.Decision{})
}

// auditTLSLogin records a client of the Pyro port that has failed in the TLS handshake.
// Such failures on the HTTP port are not recorded.
func (n *Node) auditTLSLogin(peer net.Addr, fault string) {
	n.auditFailedLogin("pyro", fmt.Sprint(peer), fault)
}

// auditHTTPLogin records a request or a sign-in whose credentials were refused.
func (n *Node) auditHTTPLogin(r *http.Request, err error) {
	n.auditFailedLogin("http", r.RemoteAddr, loginFault(err))
}

func (n *Node) auditFailedLogin(port, who, fault string) {
	if n.audit != nil {
		n.audit.Add(audit.Record{Event: audit.LoginFailed, Who: who, Name: port, Reason: fault})
	}
}

// loginFault returns a fixed text, because the error itself may quote a part of the secret.
func loginFault(err error) string {
	switch {
	case errors.Is(err, authn.ErrNoCertificate):
		return "the client shows no certificate"
	case errors.Is(err, authn.ErrNoSecret):
		return "the client sends no secret"
	}
	return "the client's secret or token was not accepted"
}
