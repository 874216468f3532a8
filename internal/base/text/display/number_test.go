package display

import "testing"

func TestGrouped(t *testing.T) {
	for text, want := range map[string]string{
		"": "", "999": "999", "-123": "-123", "-1234567": "-1,234,567", "1234.5678": "1,234.5678", "2000 names": "2,000 names",
	} {
		if got := Grouped(text); got != want {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}
