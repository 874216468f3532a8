package diagnosis

import (
	"fmt"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/text/display"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// A certificate gets a note this long before it expires.  deploy/prometheus/alerts.yaml has the same
// thresholds.
const (
	CertificateWarning = 14 * 24 * time.Hour
	AuthorityWarning   = 30 * 24 * time.Hour
)

// Certificate is a certificate that a node uses, or a CA that it trusts.
type Certificate struct {
	Flag      string // the flag that names the certificate's file
	Subject   string
	Expires   time.Time
	Authority bool
}

// certificateConditions returns the certificates of a node that have expired, or soon will.
func certificateConditions(node string, all []Certificate) (found []naming.Condition) {
	const renew = "Renew it; the node reloads the file without a restart"
	for _, c := range all {
		left := time.Until(c.Expires)
		switch {
		case c.Authority && (left <= 0 || left >= AuthorityWarning || isRenewed(c, all)):
			// An expired CA is harmless once another one has replaced it.
		case c.Authority:
			found = append(found, naming.Condition{
				Kind: AuthorityExpiring, Warning: true,
				What: fmt.Sprintf("%s trusts %s by --%s, which expires in %s", node, c.Subject, c.Flag, TimeLeft(left)),
				Do:   "Add the new CA to that file on every node, then issue certificates with it",
			})
		case left < 0:
			found = append(found, naming.Condition{Kind: CertificateExpired, What: node + " has an expired certificate in --" + c.Flag, Do: renew})
		case left < CertificateWarning:
			found = append(found, naming.Condition{
				Kind: CertificateExpiring, Warning: true, Do: renew,
				What: fmt.Sprintf("%s has a certificate in --%s that expires in %s", node, c.Flag, TimeLeft(left)),
			})
		}
	}
	return found
}

// isRenewed reports whether the file of a CA also has a later certificate with the same subject.
func isRenewed(c Certificate, all []Certificate) bool {
	for _, other := range all {
		if other.Flag == c.Flag && other.Subject == c.Subject && other.Expires.After(c.Expires) {
			return true
		}
	}
	return false
}

// TimeLeft rounds the time until an expiry down to days, hours or minutes.
func TimeLeft(d time.Duration) string {
	switch {
	case d >= 48*time.Hour:
		return display.Count(int(d.Hours()/24), "day")
	case d >= 2*time.Hour:
		return display.Count(int(d.Hours()), "hour")
	}
	return display.Count(int(d.Minutes()), "minute")
}
