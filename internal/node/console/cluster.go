package console

import (
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/text/display"
	"github.com/pyro-cluster/pyro-cluster/internal/node/diagnosis"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

const (
	shownCertificate = 5 // the earliest expiry first
	shownMarks       = 8
)

// clusterPage is the overview page.
type clusterPage struct {
	Nodes        []nodeRow
	Names        counts
	Certificates []certificateRow
	Backups      []backupRow
	NoBackup     bool // no node saves backups
	Lately       []happening
	MoreEpisodes int
	Since        time.Time // when this node started, if that was within the half hour
	MayManage    bool
}

// happening is an episode, or else a mark.
type happening struct {
	Time    time.Time
	Episode *episode
	Mark    *Mark
}

// timeline merges episodes and marks, the latest first.
func timeline(episodes []episode, marks []Mark) (all []happening) {
	for i := range episodes {
		all = append(all, happening{Time: episodes[i].Began, Episode: &episodes[i]})
	}
	for i := range marks {
		all = append(all, happening{Time: marks[i].Time, Mark: &marks[i]})
	}
	slices.SortStableFunc(all, func(a, b happening) int { return b.Time.Compare(a.Time) })
	return all
}

type counts struct{ All, Groups, Members, Unreachable, Unready, Drained int }

type nodeRow struct {
	member
	Title, URL string
	Self       bool
	State      string
	Level      string // ok, warn or bad
	DiskLow    bool
}

type certificateRow struct {
	Node string
	Certificate
	Soon bool
}

type backupRow struct {
	Node string
	Backup
}

func (p *Page) showCluster(w http.ResponseWriter, r *http.Request) {
	f := p.frame(r, "Cluster", "cluster")
	now := p.watch.clusterState.Load()
	if now == nil {
		f.Page = &clusterPage{}
		p.show(w, http.StatusOK, "cluster.html", f)
		return
	}
	c := &clusterPage{
		Names:     p.visibleCounts(r.Context(), now),
		MayManage: f.Who != "" && p.allows(r.Context(), "admin", ""),
		NoBackup:  true,
	}
	episodes := p.visibleEpisodes(r.Context())
	shown := min(len(episodes), shownEpisodes)
	marks := p.visible(r.Context(), p.watch.marks.since(time.Now().Add(-markAge)), shownMarks)
	c.Lately, c.MoreEpisodes = timeline(episodes[:shown], marks), len(episodes)-shown
	if time.Since(p.started) < markAge {
		c.Since = p.started
	}
	for i := range now.nodes {
		n := &now.nodes[i]
		c.Nodes = append(c.Nodes, rowOf(r, n, now.self))
		if n.Facts == nil {
			continue
		}
		for _, cert := range n.Certificates {
			soon := time.Until(cert.Expires) < diagnosis.CertificateWarning || (cert.Authority && time.Until(cert.Expires) < diagnosis.AuthorityWarning)
			c.Certificates = append(c.Certificates, certificateRow{title(n), cert, soon})
		}
		if n.Backup != nil {
			c.Backups = append(c.Backups, backupRow{title(n), *n.Backup})
			c.NoBackup = false
		}
	}
	slices.SortStableFunc(c.Certificates, func(a, b certificateRow) int { return a.Expires.Compare(b.Expires) })
	c.Certificates = c.Certificates[:min(len(c.Certificates), shownCertificate)]
	f.Page = c
	p.show(w, http.StatusOK, "cluster.html", f)
}

// visibleCounts counts the names that the user may look up, and the members of their groups.
func (p *Page) visibleCounts(ctx context.Context, now *clusterState) counts {
	allowed, err := p.allowed(ctx, "lookup")
	n := p.current()
	if n == nil || err != nil {
		return counts{}
	}
	names := now.names
	if !allowed("*") {
		names = p.lookups.countAmong(n.LocalView(), allowed)
	}
	return counts{names.all, names.groups, names.members, names.unreachable, names.unready, names.drained}
}

// rowOf summarizes the status of a node.
func rowOf(r *http.Request, n *member, self string) nodeRow {
	row := nodeRow{member: *n, Title: title(n), Self: n.ID == self, Level: "ok"}
	if !row.Self && n.Alive {
		row.URL = pageOf(r, n)
	}
	row.DiskLow = n.Facts != nil && n.Disk > 0 && float64(n.Free) < diskLeft*float64(n.Disk)
	switch {
	case !n.Alive:
		row.State, row.Level = "unreachable", "bad"
	case n.Facts != nil && n.Out != "":
		row.State, row.Level = "drained", "warn"
	case !n.Ready:
		row.State, row.Level = "not ready: "+display.ErrorText(n.Reason), "warn"
	case n.Role == naming.RoleLeader:
		row.State = "leader"
	case n.Role == "nonvoter":
		row.State = "nonvoter"
	default:
		row.State = "follower"
	}
	return row
}

// visible returns the first n marks, omitting those of groups that the user may not look up.
func (p *Page) visible(ctx context.Context, marks []Mark, n int) []Mark {
	marks = slices.DeleteFunc(marks, func(m Mark) bool { return m.Name != "" && !p.allows(ctx, "lookup", m.Name) })
	return marks[:min(len(marks), n)]
}
