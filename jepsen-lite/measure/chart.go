package measure

import (
	"fmt"
	"html"
	"strings"
)

// panel is one comparison of the chart: a bar for each system.
type panel struct {
	title, unit string
	setup       setup
	step        string
	row, value  int  // which of the step's figures
	failover    bool // only a system that fails over has the figure
}

// The upper panels are rates, and the lower ones costs and delays.
var panels = []panel{
	{title: "Schedules, 64 callers", unit: "per second, higher is better", setup: plain, step: "T5"},
	{title: "The same with flushes of 2 ms", unit: "per second, higher is better", setup: slowDisk, step: "T5"},
	{title: "Whole lives, in batches", unit: "per second, higher is better", setup: plain, step: "T8"},
	{title: "1,000 whole lives per second", unit: "cores, lower is better", setup: plain, step: "T19a"},
	{title: "Lateness, p99", unit: "ms, lower is better", setup: plain, step: "T9", row: 1, value: 1},
	{title: "Worst lateness, leader killed", unit: "ms, lower is better", setup: plain, step: "T11a", failover: true},
}

// The layout, in pixels.
const (
	panelsAcross = 3
	chartMargin  = 20
	panelWidth   = 290
	panelHead    = 46 // for the title and the unit
	panelGap     = 18
	barPitch     = 24
	barHeight    = 16
	barLeft      = 84  // for the system's name
	barWidth     = 130 // of the longest
	captionRoom  = 12
)

// chartStyle has a background of its own, so the chart is readable on a page of any colour.
const chartStyle = `<style>
text { font: 13px system-ui, -apple-system, "Segoe UI", Helvetica, Arial, sans-serif; fill: #1f2328 }
.card { fill: #ffffff; stroke: #d1d9e0 }
.title { font-size: 14px; font-weight: 600 }
.quiet { font-size: 12px; fill: #59636e }
.carillon { fill: #0969da }
.peer { fill: #8c959f }
@media (prefers-color-scheme: dark) {
  text { fill: #f0f6fc }
  .card { fill: #0d1117; stroke: #3d444d }
  .quiet { fill: #9198a1 }
  .carillon { fill: #4493f8 }
  .peer { fill: #6e7681 }
}
</style>
`

const chartCaption = "All servers and the load share one machine. Redis has no replica, and the others have three copies. " +
	"Each panel has its own linear scale."

// bar is the figure of a system, or the words that stand in its place.
type bar struct {
	system *series
	value  float64
	text   string
	valid  bool
}

func (r *report) bars(p panel) (bars []bar) {
	for _, system := range r.Systems {
		b := bar{system: system, text: "not measured"}
		result := system.find(p.setup, p.step)
		switch {
		case result == nil && p.failover && !system.FailsOver:
			b.text = "no failover in this setup"
		case result == nil:
		case !result.Valid:
			b.text = markFailed
		default:
			b.value, b.valid = result.Rows[p.row].Values[p.value], true
			b.text = number(b.value)
			if len(result.Failures) > 0 {
				b.text += " " + markRepeated
			}
		}
		bars = append(bars, b)
	}
	return bars
}

// altText says in words what the chart shows.
func (r *report) altText() string {
	sentences := []string{"Bar charts."}
	for _, p := range panels {
		var figures []string
		for _, b := range r.bars(p) {
			figures = append(figures, b.system.shortTitle()+" "+strings.Replace(b.text, markRepeated, "when repeated", 1))
		}
		unit, _, _ := strings.Cut(p.unit, ",")
		sentences = append(sentences, fmt.Sprintf("%s, %s: %s.", p.title, unit, strings.Join(figures, "; ")))
	}
	return strings.Join(sentences, " ")
}

// chart draws the panels as SVG.
func (r *report) chart() string {
	panelHeight := panelHead + len(r.Systems)*barPitch + panelGap
	width := 2*chartMargin + panelsAcross*panelWidth
	height := 2*chartMargin + len(panels)/panelsAcross*panelHeight + captionRoom
	var svg strings.Builder
	fmt.Fprintf(&svg, `<svg xmlns="http://www.w3.org/2000/svg" role="img" width="%d" height="%d" viewBox="0 0 %[1]d %[2]d">`, width, height)
	fmt.Fprintf(&svg, "\n<title>Carillon compared with other systems</title>\n<desc>%s</desc>\n", html.EscapeString(r.altText()))
	svg.WriteString(chartStyle)
	fmt.Fprintf(&svg, `<rect class="card" x="0.5" y="0.5" width="%d" height="%d" rx="8"/>`+"\n", width-1, height-1)
	for i, p := range panels {
		drawPanel(&svg, p, r.bars(p), chartMargin+i%panelsAcross*panelWidth, chartMargin+i/panelsAcross*panelHeight)
	}
	drawText(&svg, "quiet", chartMargin, height-chartMargin, chartCaption)
	svg.WriteString("</svg>\n")
	return svg.String()
}

func drawPanel(svg *strings.Builder, p panel, bars []bar, x, y int) {
	const titleLine, unitLine, barLine, textGap = 14, 32, 13, 6
	drawText(svg, "title", x, y+titleLine, p.title)
	drawText(svg, "quiet", x, y+unitLine, p.step+", "+p.unit)
	longest := 0.0
	for _, b := range bars {
		longest = max(longest, b.value)
	}
	for i, b := range bars {
		top := y + panelHead + i*barPitch
		drawText(svg, "name", x, top+barLine, b.system.shortTitle())
		if !b.valid {
			drawText(svg, "quiet", x+barLeft, top+barLine, b.text)
			continue
		}
		class, length := "peer", 1 // even the smallest figure has a bar
		if b.system.Name == carillonName {
			class = "carillon"
		}
		if longest > 0 {
			length = max(length, int(barWidth*b.value/longest))
		}
		fmt.Fprintf(svg, `<rect class="%s" x="%d" y="%d" width="%d" height="%d"/>`+"\n", class, x+barLeft, top, length, barHeight)
		drawText(svg, "value", x+barLeft+length+textGap, top+barLine, b.text)
	}
}

func drawText(svg *strings.Builder, class string, x, y int, text string) {
	fmt.Fprintf(svg, `<text class="%s" x="%d" y="%d">%s</text>`+"\n", class, x, y, html.EscapeString(text))
}
