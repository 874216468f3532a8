package console

import (
	"context"
	"maps"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
	"github.com/pyro-cluster/pyro-cluster/internal/node/diagnosis"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

const (
	surveyPause = 30 * time.Second       // least time between two surveys, which connect to every server
	surveyRetry = time.Second            // replaces surveyPause after a failure
	surveyWait  = 300 * time.Millisecond // how long a page waits for the survey that it has started
)

// survey finds the servers that do not confirm that they enforce the ACL.  It runs only while
// somebody reads pages.
type survey struct {
	// requests is read while a survey is due.  The channel in a request is closed when it has ended.
	requests chan chan struct{}
	latest   atomic.Pointer[naming.ACLSurvey] // nil before the first survey
}

func (p *Page) runSurveys(ctx context.Context) {
	if p.opts.SurveyACL == nil && p.opts.Unenforced == nil {
		return
	}
	for {
		select {
		case <-ctx.Done():
			return
		case done := <-p.survey.requests:
			pause := surveyRetry
			if servers, err := p.surveyACL(ctx); err == nil {
				p.survey.latest.Store(&servers)
				pause = surveyPause
			}
			close(done)
			deadline.Sleep(ctx, pause)
		}
	}
}

func (p *Page) surveyACL(ctx context.Context) (naming.ACLSurvey, error) {
	if p.opts.SurveyACL != nil {
		return p.opts.SurveyACL(ctx)
	}
	servers, err := p.opts.Unenforced(ctx)
	return naming.ACLSurvey{Unconfirmed: servers}, err
}

// refresh starts a survey if one is due, and waits briefly for it.
func (s *survey) refresh() {
	done := make(chan struct{})
	select {
	case s.requests <- done:
	default:
		return
	}
	select {
	case <-done:
	case <-time.After(surveyWait):
	}
}

// unenforcedNotes returns the survey's notes about the names that the user may look up.
func (p *Page) unenforcedNotes(ctx context.Context) []string {
	p.survey.refresh()
	latest := p.survey.latest.Load()
	if latest == nil {
		return nil
	}
	visible := func(all map[string][]string) map[string][]string {
		servers := maps.Clone(all)
		maps.DeleteFunc(servers, func(name string, _ []string) bool { return !p.allows(ctx, "lookup", name) })
		return servers
	}
	return diagnosis.SurveyNotes(naming.ACLSurvey{Unconfirmed: visible(latest.Unconfirmed), Unchecked: visible(latest.Unchecked)})
}
