package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"

	"github.com/xuri/excelize/v2"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/examples/spreadsheet"
	"github.com/pyro-cluster/pyro-cluster/naming"
	"github.com/pyro-cluster/pyro-cluster/server/servertest"
)

// serve serves the desk through a node's gateway, and returns the address that cell B1 needs.
func serve(t *testing.T) string {
	t.Helper()
	d, err := core.Listen("127.0.0.1:0", core.DaemonOptions{})
	if err != nil {
		t.Fatal(err)
	}
	uri, err := d.Register("desk", spreadsheet.Desk{}, spreadsheet.Exposed)
	if err != nil {
		t.Fatal(err)
	}
	var served sync.WaitGroup
	served.Go(func() { d.Serve(context.Background()) })
	t.Cleanup(func() {
		d.Close()
		served.Wait()
	})
	cluster := servertest.Start(t, 1)
	if err := cluster.Client().Register(t.Context(), "http.credit", uri, naming.RegisterOptions{}); err != nil {
		t.Fatal(err)
	}
	return "http://" + cluster.Leader().HTTPAddr() + "/pyro/http.credit"
}

// TestCells calculates the addresses in the workbook, as Excel does, and fetches what they lead to.
func TestCells(t *testing.T) {
	t.Parallel()
	f, err := excelize.OpenFile("../credit.xlsx")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if err := f.SetCellValue(sheet, "B1", serve(t)); err != nil {
		t.Fatal(err)
	}
	for i, c := range companies {
		premium, err := spreadsheet.Desk{}.Premium(c.name, c.amount, c.years)
		if err != nil {
			t.Fatal(err)
		}
		spread, err := spreadsheet.Desk{}.Spread(c.name)
		if err != nil {
			t.Fatal(err)
		}
		for _, cell := range []struct {
			called, address string
			want            float64
		}{{"D", "F", spread}, {"E", "G", premium}} {
			row := fmt.Sprint(first + i)
			address, err := f.CalcCellValue(sheet, cell.address+row)
			if err != nil {
				t.Fatal(err)
			}
			resp, err := http.Get(address)
			if err != nil {
				t.Fatal(err)
			}
			text, err := io.ReadAll(resp.Body)
			resp.Body.Close()
			var got float64
			if _, scanned := fmt.Sscan(string(text), &got); err != nil || scanned != nil || got != cell.want {
				t.Errorf("%s%s: %s: got %s, want %v", cell.called, row, address, text, cell.want)
			}
			formula, err := f.GetCellFormula(sheet, cell.called+row)
			if want := "_xlfn.WEBSERVICE(" + cell.address + row + ")"; err != nil || !strings.Contains(formula, want) {
				t.Errorf("%s%s: got %s, %v, want %s in it", cell.called, row, formula, err, want)
			}
		}
	}
}

// TestFile: credit.xlsx is what this program writes.
func TestFile(t *testing.T) {
	t.Parallel()
	kept, err := excelize.OpenFile("../credit.xlsx")
	if err != nil {
		t.Fatal(err)
	}
	defer kept.Close()
	made, err := newWorkbook()
	if err != nil {
		t.Fatal(err)
	}
	for row := 1; row < first+len(companies)+2; row++ {
		for column := range strings.SplitSeq("ABCDEFG", "") {
			cell := fmt.Sprint(column, row)
			for _, read := range []func(f *excelize.File) (string, error){
				func(f *excelize.File) (string, error) { return f.GetCellFormula(sheet, cell) },
				func(f *excelize.File) (string, error) { return f.GetCellValue(sheet, cell) },
			} {
				got, err := read(kept)
				want, also := read(made)
				if got != want || errors.Join(err, also) != nil {
					t.Errorf("%s: the file has %q, this program writes %q (%v, %v): run it", cell, got, want, err, also)
				}
			}
		}
	}
}
