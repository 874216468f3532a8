package breakdown

import (
	"context"
	"fmt"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/report"
)

func at(port int) python.URI { return python.URI{Host: "h", Port: port} }

func TestHedge(t *testing.T) {
	t.Parallel()
	var c Collector
	proxy := c.Group("shop")
	proxy.ObserveEvent(failover.EventHedge) // in the warm-up
	c.Start()
	c.Expect(at(3))
	proxy.ObserveEvent(failover.EventHedge)
	c.Add(&failover.Receipt{Group: "shop", Tries: []failover.Try{{Member: at(1), Err: context.Canceled}, {Member: at(2)}}}, nil)
	var rep report.Report
	c.Fill(&rep)
	m := rep.Members
	if *rep.Attempts != (report.Attempts{Hedges: 1}) || len(m) != 3 || m[0].Abandoned != 1 || m[0].Failed != 0 || m[1].Good != 1 || m[2].Address != "h:3" {
		t.Errorf("got %+v, %+v", rep.Attempts, m)
	}
}

func TestClientWithoutAttempts(t *testing.T) {
	t.Parallel()
	var c Collector
	c.Expect(at(1))
	c.Add(&failover.Receipt{}, nil)
	var rep report.Report
	if c.Fill(&rep); rep.Attempts != nil || rep.Members != nil {
		t.Errorf("got %+v, want no attempts in place of zeros", rep)
	}
}

func TestBounds(t *testing.T) {
	t.Parallel()
	var c Collector
	for i := range 2 * maxMessages {
		c.Add(&failover.Receipt{}, fmt.Errorf("no key %c", '一'+i))
		c.Add(&failover.Receipt{}, fmt.Errorf("no id %x after 1.%dms\nTraceback", 0xa0000+i, i))
	}
	for i := range maxMembers + 5 {
		c.Add(&failover.Receipt{Tries: []failover.Try{{Member: at(i)}}}, nil)
	}
	var rep report.Report
	c.Fill(&rep)
	if want := (report.Message{Text: "no id N after N.Nms", Count: 2 * maxMessages}); len(c.messages) != maxMessages || len(rep.Messages) != shownMessages || rep.Messages[0] != want {
		t.Errorf("got %+v of %d, want %+v first", rep.Messages, len(c.messages), want)
	}
	if last := rep.Members[len(rep.Members)-1]; last.Address != otherMembers || last.Good != 5 {
		t.Errorf("got %+v, want the last five together", last)
	}
}

func TestMergedMessagesKeepTheirLine(t *testing.T) {
	t.Parallel()
	var c Collector
	for id := range 2 {
		c.Add(&failover.Receipt{}, fmt.Errorf("KeyError: %d (shop_load.py:12: shop.buy())", id))
	}
	var rep report.Report
	c.Fill(&rep)
	if want := (report.Message{Text: "KeyError: N (shop_load.py:12: shop.buy())", Count: 2}); rep.Messages[0] != want {
		t.Errorf("got %+v, want %+v", rep.Messages, want)
	}
}
