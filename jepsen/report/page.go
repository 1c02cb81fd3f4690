// SPDX-License-Identifier: Apache-2.0

package report

import (
	_ "embed"
	"fmt"
	"html/template"
	"io"
	"os"
	"slices"
	"strconv"
	"time"
)

// look is that of the product's own reports.
const look = "src/cmd/drill/report.css"

//go:embed page.html
var form string

var page = template.Must(template.New("page").Funcs(template.FuncMap{
	"count":   count,
	"seconds": func(d time.Duration) string { return fmt.Sprintf("%.3f", d.Seconds()) },
	"wait":    wait,
	"next":    func(i int) int { return i + 1 },
}).Parse(form))

// listed is a test with its place in the page.
type listed struct {
	Test
	ID   int
	Open bool
}

// Summary is what was wrong, in a line.
func (t Test) Summary() string {
	if t.Passed() {
		return ""
	}
	text := []rune(t.Wrong[0].What)
	if len(text) > 120 {
		text = append(text[:119], '…')
	}
	if more := len(t.Wrong) - 1; more > 0 {
		return fmt.Sprintf("%s (and %s more)", string(text), count(more))
	}
	return string(text)
}

func (r *Run) page(out io.Writer) error {
	css, err := os.ReadFile(look)
	if err != nil {
		return err
	}
	var tests []listed
	for i, t := range r.Tests {
		tests = append(tests, listed{t, i, !t.Passed() || len(r.Tests) <= 6})
	}
	slices.SortStableFunc(tests, func(a, b listed) int { // what has failed comes first
		if a.Passed() == b.Passed() {
			return 0
		} else if b.Passed() {
			return -1
		}
		return 1
	})
	return page.Execute(out, struct {
		*Run
		Look  template.CSS
		Tests []listed
	}{r, template.CSS(css), tests})
}

// count puts commas into a number.
func count(n int) string {
	text := strconv.Itoa(n)
	for i := len(text) - 3; i > 0; i -= 3 {
		text = text[:i] + "," + text[i:]
	}
	return text
}

// wait with two or three digits.
func wait(d time.Duration) string {
	switch {
	case d == 0:
		return "-"
	case d < 10*time.Millisecond:
		return fmt.Sprintf("%.1f ms", float64(d)/1e6)
	case d < time.Second:
		return fmt.Sprintf("%d ms", d.Milliseconds())
	}
	return fmt.Sprintf("%.1f s", d.Seconds())
}
