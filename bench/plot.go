package main

import (
	"bytes"
	"fmt"
	"html"
	"math"
)

// Sizes of a plot in pixels.
const (
	panelWidth, panelHeight = 300, 220
	marginLeft, marginTop   = 48, 34
	marginRight, marginLow  = 16, 40
)

// colours of the servers, in their order: ours, then the peer.
var colours = []string{"#2563eb", "#d97706"}

// plot draws the curves as an SVG, one panel each, three in a row. Both axes are logarithmic.
func plot(curves []curve) []byte {
	const perRow = 3
	rows := (len(curves) + perRow - 1) / perRow
	width, height := perRow*panelWidth, rows*panelHeight+24
	var b bytes.Buffer
	fmt.Fprintf(&b, `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 %d %d" font-family="system-ui, sans-serif" font-size="11">`+"\n", width, height)
	fmt.Fprintf(&b, `<rect width="%d" height="%d" fill="#fff"/>`+"\n", width, height)
	for i, c := range curves {
		fmt.Fprintf(&b, `<g transform="translate(%d %d)">`+"\n", i%perRow*panelWidth, i/perRow*panelHeight)
		panel{c}.draw(&b)
		b.WriteString("</g>\n")
	}
	if len(curves) > 0 {
		x := marginLeft
		for i, s := range curves[0].Series {
			fmt.Fprintf(&b, `<rect x="%d" y="%d" width="10" height="10" fill="%s"/><text x="%d" y="%d">%s</text>`+"\n",
				x, height-18, colours[i%len(colours)], x+15, height-9, html.EscapeString(s.Server))
			x += 40 + 7*len(s.Server)
		}
	}
	b.WriteString("</svg>\n")
	return b.Bytes()
}

// panel draws one curve.
type panel struct{ curve }

func (p panel) draw(b *bytes.Buffer) {
	low, high := math.Inf(1), 0.0
	for _, s := range p.Series {
		for _, v := range s.Micros {
			if v > 0 {
				low, high = min(low, v), max(high, v)
			}
		}
	}
	if high == 0 || len(p.At) == 0 {
		return
	}
	low, high = math.Pow(10, math.Floor(math.Log10(low))), math.Pow(10, math.Ceil(math.Log10(high*1.001)))
	left, right := float64(p.At[0]), float64(p.At[len(p.At)-1])
	x := func(at int) float64 {
		if right == left {
			return marginLeft
		}
		return marginLeft + (panelWidth-marginLeft-marginRight)*math.Log(float64(at)/left)/math.Log(right/left)
	}
	y := func(v float64) float64 {
		return panelHeight - marginLow - (panelHeight-marginTop-marginLow)*math.Log(v/low)/math.Log(high/low)
	}
	fmt.Fprintf(b, `<text x="%d" y="18" font-size="13" font-weight="600">%s: CPU</text>`+"\n", marginLeft, html.EscapeString(p.Call))
	for v := low; v <= high*1.001; v *= 10 {
		fmt.Fprintf(b, `<path d="M%d %.1fH%d" stroke="#e5e7eb"/><text x="%d" y="%.1f" text-anchor="end" fill="#4b5563">%s</text>`+"\n",
			marginLeft, y(v), panelWidth-marginRight, marginLeft-5, y(v)+4, duration(v))
	}
	for _, at := range p.At {
		fmt.Fprintf(b, `<text x="%.1f" y="%d" text-anchor="middle" fill="#4b5563">%s</text>`+"\n", x(at), panelHeight-marginLow+15, short(at))
	}
	fmt.Fprintf(b, `<text x="%d" y="%d" text-anchor="end" fill="#4b5563">%s</text>`+"\n", panelWidth-marginRight, panelHeight-10, html.EscapeString(p.Over))
	for i, s := range p.Series {
		colour, line := colours[i%len(colours)], ""
		for j, v := range s.Micros {
			if v <= 0 {
				continue
			}
			step := "L"
			if line == "" {
				step = "M"
			}
			line += fmt.Sprintf("%s%.1f %.1f", step, x(p.At[j]), y(v))
			fmt.Fprintf(b, `<circle cx="%.1f" cy="%.1f" r="3" fill="%s"/>`+"\n", x(p.At[j]), y(v), colour)
		}
		fmt.Fprintf(b, `<path d="%s" fill="none" stroke="%s" stroke-width="2"/>`+"\n", line, colour)
	}
}

// duration formats a number of microseconds in a suitable unit.
func duration(us float64) string {
	switch {
	case us >= 1e6:
		return fmt.Sprintf("%.3g s", us/1e6)
	case us >= 1e3:
		return fmt.Sprintf("%.3g ms", us/1e3)
	}
	return fmt.Sprintf("%.3g µs", us)
}

// short formats a number with the suffix k or M.
func short(n int) string {
	switch {
	case n >= 1_000_000:
		return fmt.Sprintf("%.3gM", float64(n)/1e6)
	case n >= 1000:
		return fmt.Sprintf("%.3gk", float64(n)/1e3)
	}
	return fmt.Sprint(n)
}
