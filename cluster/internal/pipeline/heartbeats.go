package pipeline

import "time"

// Heartbeat calls send, and stirs the pipelines if it fails or takes longer than timeout.
//
// Followers of an idle leader hear little but heartbeats, and one lost packet holds up the next
// heartbeats until TCP retransmits it.  The pipelines have connections of their own, so they keep
// the follower from suspecting the leader meanwhile.  After an error or a late reply the follower
// may have restarted, and needs the commit index.
func (e *End) Heartbeat(timeout time.Duration, send func() error) error {
	late := time.AfterFunc(timeout, e.Stir)
	err := send()
	if !late.Stop() || err != nil {
		e.Stir()
	}
	return err
}
