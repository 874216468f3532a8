package nameserver

import (
	"context"
	"testing"
)

func benchSubject(b *testing.B, names int) *subject {
	b.Helper()
	s := newSubject()
	s.store.Fill(b, names)
	return s
}

func benchCall(b *testing.B, s *subject, method string, args ...any) {
	b.Helper()
	b.ReportAllocs()
	for b.Loop() {
		if _, err := s.methods[method].Func(context.Background(), args); err != nil {
			b.Fatal(err)
		}
	}
}

func BenchmarkLookup(b *testing.B) {
	benchCall(b, benchSubject(b, 1000), "lookup", "service.000500", false)
}

func BenchmarkList10000(b *testing.B) {
	s := benchSubject(b, 10_000)
	for name, args := range map[string][]any{
		"all":    {nil, nil, false, absent{}, absent{}},
		"prefix": {"service.00050", nil, false, absent{}, absent{}},
		"regex":  {nil, `service\.\d+5$`, false, absent{}, absent{}},
	} {
		b.Run(name, func(b *testing.B) { benchCall(b, s, "list", args...) })
	}
}
