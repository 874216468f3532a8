// Command workbook writes credit.xlsx, whose cells call the desk of ../server.
package main

import (
	"fmt"
	"log"
	"os"

	"github.com/xuri/excelize/v2"
)

const (
	sheet   = "Credit"
	address = "http://localhost:9093/pyro/http.credit"
	first   = 5 // the row of the first company
)

var companies = []struct {
	name   string
	amount float64
	years  int
}{{"Alpha", 10_000_000, 5}, {"Beta", 4_000_000, 1}, {"Gamma & Sons", 2_500_000, 3}}

// newWorkbook returns the workbook.  In a file, functions that Excel did not have in 2007 need the
// prefix _xlfn: without it Excel shows #NAME? until somebody edits the cell.
func newWorkbook() (*excelize.File, error) {
	f := excelize.NewFile()
	if err := f.SetSheetName("Sheet1", sheet); err != nil {
		return nil, err
	}
	rows := [][]any{
		{"Gateway", address},
		{"The cells in blue call the server.  Excel asks first whether it may."},
		nil,
		{"Company", "Amount", "Years", "Spread (bp)", "Premium", "Address of the spread", "Address of the premium"},
	}
	for _, c := range companies {
		rows = append(rows, []any{c.name, c.amount, c.years})
	}
	for i, row := range rows {
		if err := f.SetSheetRow(sheet, fmt.Sprintf("A%d", i+1), &row); err != nil {
			return nil, err
		}
	}
	for i := range companies {
		row := first + i
		for column, formula := range map[string]string{
			// Some languages of Excel write numbers with a comma.  So NUMBERVALUE says that the
			// server writes a point, and SUBSTITUTE sends it one.
			"D": `_xlfn.NUMBERVALUE(_xlfn.WEBSERVICE(F%[1]d),".")`,
			"E": `_xlfn.NUMBERVALUE(_xlfn.WEBSERVICE(G%[1]d),".")`,
			"F": `$B$1&"/spread?$format=text&company="&_xlfn.ENCODEURL(A%[1]d)`,
			"G": `$B$1&"/premium?$format=text&company="&_xlfn.ENCODEURL(A%[1]d)&"&amount="&_xlfn.ENCODEURL(SUBSTITUTE(B%[1]d,",","."))&"&years="&C%[1]d`,
		} {
			if err := f.SetCellFormula(sheet, fmt.Sprint(column, row), fmt.Sprintf(formula, row)); err != nil {
				return nil, err
			}
		}
	}
	return f, format(f)
}

// format makes the workbook readable.
func format(f *excelize.File) error {
	bold, err := f.NewStyle(&excelize.Style{Font: &excelize.Font{Bold: true}})
	if err != nil {
		return err
	}
	money, err := f.NewStyle(&excelize.Style{NumFmt: 4}) // 1,234.50
	if err != nil {
		return err
	}
	called, err := f.NewStyle(&excelize.Style{NumFmt: 4, Font: &excelize.Font{Color: "1F4E9E"}})
	if err != nil {
		return err
	}
	last := first + len(companies) - 1
	for _, s := range []struct {
		from, to string
		style    int
	}{
		{"A1", "A1", bold}, {"A4", "G4", bold}, {fmt.Sprint("B", first), fmt.Sprint("B", last), money}, {fmt.Sprint("D", first), fmt.Sprint("E", last), called},
	} {
		if err := f.SetCellStyle(sheet, s.from, s.to, s.style); err != nil {
			return err
		}
	}
	if err := f.SetColWidth(sheet, "A", "E", 16); err != nil {
		return err
	}
	always := true // Excel calculates when it opens the file, which has no results yet
	return f.SetCalcProps(&excelize.CalcPropsOptions{FullCalcOnLoad: &always})
}

func main() {
	path := "../credit.xlsx"
	if len(os.Args) > 1 {
		path = os.Args[1]
	}
	f, err := newWorkbook()
	if err == nil {
		err = f.SaveAs(path)
	}
	if err != nil {
		log.Fatal(err)
	}
}
