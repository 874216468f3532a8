package repocheck

import (
	"slices"
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/internal/node/diagnosis"
)

// TestConditionsHaveAlerts checks that each kind of condition has its alert and its description.
func TestConditionsHaveAlerts(t *testing.T) {
	t.Parallel()
	var r rules
	strict(t, read(t, "prometheus", "alerts.yaml"), &r)
	exprs := map[string]string{}
	for _, g := range r.Groups {
		for _, a := range g.Rules {
			exprs[a.Alert] = a.Expr
		}
	}
	withoutAlert := []string{diagnosis.ReplicatedNote, diagnosis.FormatHeld, diagnosis.ACLFileDiffers, diagnosis.JobFailing, diagnosis.OtherBackups}
	for _, k := range diagnosis.Kinds {
		// An alert may use the figure behind the condition instead.
		expr := exprs[k.Alert]
		selects := expr != "" && (!strings.Contains(expr, "pyro_problems") || strings.Contains(expr, k.Name))
		if !selects && !slices.Contains(withoutAlert, k.Name) {
			t.Errorf("%s: the alert %s is missing, or does not select it: %q", k.Name, k.Alert, expr)
		}
		if k.Description == "" {
			t.Errorf("%s has no description for the manual", k.Name)
		}
	}
}

func TestEveryAlertFiresInATest(t *testing.T) {
	t.Parallel()
	var r rules
	strict(t, read(t, "prometheus", "alerts.yaml"), &r)
	tests := string(read(t, "prometheus", "alerts_test.yaml"))
	for _, g := range r.Groups {
		for _, a := range g.Rules {
			if !strings.Contains(tests, `alertname="`+a.Alert+`"`) {
				t.Errorf("alerts_test.yaml never expects %s", a.Alert)
			}
		}
	}
}
