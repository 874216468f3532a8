package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// memberStats returns the statistics that a group's members have reported.  A failure is only a
// warning, since the member list is useful without them.
func memberStats(ctx context.Context, c *naming.Client, group string, warnings io.Writer) []naming.MemberStats {
	stats, err := c.MemberStats(ctx, group)
	if err != nil && !errors.Is(err, naming.ErrOldNodes) { // a stock name server has no statistics
		fmt.Fprintln(warnings, "The members' statistics could not be read:", env.OneLine(err.Error()))
	}
	return stats
}

func printMemberStats(w io.Writer, stats []naming.MemberStats) {
	if len(stats) == 0 {
		return
	}
	fmt.Fprintln(w)
	env.Row(w, "SERVER", "CALLS/S", "ERRORS/S", "REFUSED/S", "MEAN MS", "OLDEST CALL", "PROBLEM", "LATEST ERROR")
	figure := func(f float64) string { return fmt.Sprintf("%.2f", f) }
	for _, m := range stats {
		latest := ""
		if m.Total.Error != "" {
			latest = fmt.Sprintf("%v ago: %s", time.Duration(m.Total.ErrorAge)*time.Second, env.OneLine(m.Total.Error))
		}
		address := m.URI[strings.LastIndexByte(m.URI, '@')+1:]
		env.Row(w, address, figure(m.Calls), figure(m.Errors), figure(m.Refused), figure(m.Mean), time.Duration(m.Total.Oldest)*time.Second, m.Problem, latest)
	}
}
