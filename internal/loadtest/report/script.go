package report

import (
	"fmt"
	"slices"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/internal/base/text/display"
)

// Script holds what only a run of a Python script has.  Each of its tasks is also a [Work].
type Script struct {
	Path         string        `json:"path"`          // path of the script, as the user gave it
	Processes    int           `json:"processes"`     // number of Python processes, of all generators
	Tasks        []Task        `json:"tasks"`         // the counts of each task
	WrongAnswers []WrongAnswer `json:"wrong_answers"` // each assert of a task that has failed
	// Checks are the functions that surround the load.  Want is the function's name, and Got why it
	// failed.
	Checks []Check `json:"checks"`
	// UnfinishedChecks names the checks that have no result, because the run was cut short.
	UnfinishedChecks []string `json:"unfinished_checks,omitempty"`
}

// Task counts every run of a task, as the checks of the script see them.  Unlike a [Work], it includes
// the runs before the recording and after it.
type Task struct {
	Name     string `json:"name"`     // name of the task's function
	OK       int64  `json:"ok"`       // returned normally
	Expected int64  `json:"expected"` // raised an exception that the script has declared
	Unknown  int64  `json:"unknown"`  // ended with any other error, or was cut off
	Failed   int64  `json:"failed"`   // ended with a call that was not executed
}

// WrongAnswer is an assert of a task that has failed.
type WrongAnswer struct {
	Task    string `json:"task"`    // name of the task
	File    string `json:"file"`    // file of the assert, relative to the script's directory
	Line    int    `json:"line"`    // line number of the assert
	Code    string `json:"code"`    // source text of the line
	Message string `json:"message"` // message of the first failure
	Seed    int64  `json:"seed"`    // seed of the task's random.Random in the first failure
	Count   int64  `json:"count"`   // number of times that the assert failed
}

func (s *Script) completed() *Script {
	if s == nil {
		return nil
	}
	c := *s
	c.Tasks = append([]Task{}, s.Tasks...)
	c.WrongAnswers = append([]WrongAnswer{}, s.WrongAnswers...)
	c.Checks = append([]Check{}, s.Checks...)
	return &c
}

// wrongCount is the number of tasks that got a wrong answer.
func (s *Script) wrongCount() (n int64) {
	for _, w := range s.WrongAnswers {
		n += w.Count
	}
	return n
}

func (s *Script) failedChecks() (n int64) {
	for _, c := range s.Checks {
		if !c.OK {
			n++
		}
	}
	return n
}

// failure says in a few words why a script fails its run, and is empty if it does not.
func (s *Script) failure() string {
	if s == nil {
		return ""
	}
	var reasons []string
	if n := s.wrongCount(); n > 0 {
		reasons = append(reasons, display.GroupedCount(int(n), "wrong answer"))
	}
	for _, c := range s.Checks {
		if !c.OK {
			reasons = append(reasons, "the check "+c.Want+" did not pass")
		}
	}
	return strings.Join(reasons, ", and ")
}

// taskCells are the figures of a task, for a table.
func (w Work) taskCells() []string {
	l := w.Latency
	return []string{
		formatRate(w.Rate), l.cell(l.P50, 1), l.cell(l.P95, 20), l.cell(l.P99, 100), l.cell(l.Max, 1),
		formatInt(w.Good - w.Expected), formatInt(w.Expected),
	}
}

func (r *Report) textTasks(b *strings.Builder) {
	t := table{}
	t.add("task", "answered/s", "p50", "p95", "p99", "max", "ok", "expected", "errors")
	for _, w := range r.Works {
		row := append([]string{plain(w.Name)}, w.taskCells()...)
		t.add(append(row, formatInt(w.Failed()))...)
	}
	t.write(b, "")
	b.WriteByte('\n')
}

// textChecks lists the checks.  The reasons for failures, and the wrong answers, are listed among
// the problems.
func (r *Report) textChecks(b *strings.Builder) {
	if r.Script == nil {
		return
	}
	for _, c := range r.Script.Checks {
		verdict := "ok"
		if !c.OK {
			verdict = "FAILED"
		}
		writeWrapped(b, fmt.Sprintf("check      %-6s ", verdict), plain(c.Want))
	}
}

// scripts adds up the counts and the wrong answers.  A check has passed if it has passed wherever it ran.
func (m *merger) scripts() error {
	sum := m.sum.Script
	for _, r := range m.reports[1:] {
		if (r.Script == nil) != (sum == nil) || (sum != nil && len(r.Script.Tasks) != len(sum.Tasks)) {
			return fmt.Errorf("run %s has other tasks than the first", r.Run)
		}
		if sum == nil {
			continue
		}
		sum.Processes += r.Script.Processes
		for i, task := range r.Script.Tasks {
			sum.Tasks[i].OK += task.OK
			sum.Tasks[i].Expected += task.Expected
			sum.Tasks[i].Unknown += task.Unknown
			sum.Tasks[i].Failed += task.Failed
		}
		for _, wrong := range r.Script.WrongAnswers {
			sum.addWrongAnswer(wrong)
		}
		for _, check := range r.Script.Checks {
			sum.addCheck(check)
		}
	}
	return nil
}

func (s *Script) addWrongAnswer(w WrongAnswer) {
	i := slices.IndexFunc(s.WrongAnswers, func(o WrongAnswer) bool { return o.Task == w.Task && o.File == w.File && o.Line == w.Line })
	if i < 0 {
		s.WrongAnswers = append(s.WrongAnswers, w)
		return
	}
	s.WrongAnswers[i].Count += w.Count
}

func (s *Script) addCheck(c Check) {
	i := slices.IndexFunc(s.Checks, func(o Check) bool { return o.Want == c.Want })
	switch {
	case i < 0:
		s.Checks = append(s.Checks, c)
	case s.Checks[i].OK:
		s.Checks[i] = c
	}
}
