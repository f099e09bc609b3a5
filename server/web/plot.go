package web

import (
	"cmp"
	"fmt"
	"html/template"
	"strings"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/internal/humanize"
	"github.com/highlander-io/highlander/server/problems"
)

const (
	plotWidth  = 600
	plotHeight = 60
	// plotBytesMin is the smallest backlog that may fill the height of a plot. Otherwise a few requests in flight would look like a large
	// backlog.
	plotBytesMin = 256 << 10
	plotSpanMin  = 10 * time.Minute
	// sourceColors is the number of colours available for the sources of a group.
	sourceColors = 4
)

// plotX returns the horizontal position of a time in a plot that ends now.
func plotX(at, now time.Time, span time.Duration) float64 {
	return min(max(plotWidth*(1-now.Sub(at).Seconds()/span.Seconds()), 0), plotWidth)
}

// backlogPlot is the backlog of a destination over time. The last point is the present backlog.
type backlogPlot struct {
	points  []problems.Point
	outages []api.Outage
	now     time.Time
	span    time.Duration
}

// x returns the horizontal position of a time in the plot, from 0 at its start to plotWidth at the present.
func (p *backlogPlot) x(at time.Time) float64 { return plotX(at, p.now, p.span) }

// HTML draws the backlog as an area, with its scales.
func (p *backlogPlot) HTML() template.HTML {
	top := uint64(plotBytesMin)
	for _, point := range p.points {
		top = max(top, point.Bytes)
	}
	var line, out strings.Builder
	for _, point := range p.points {
		fmt.Fprintf(&line, " %.1f,%.1f", p.x(point.At), plotHeight-float64(point.Bytes)/float64(top)*(plotHeight-2))
	}
	fmt.Fprintf(&out, `<div class="scale">%s</div><svg class="plot" viewBox="0 0 %d %d" preserveAspectRatio="none" role="img" aria-label="backlog">`,
		humanize.Size(top), plotWidth, plotHeight)
	for _, o := range p.outages {
		if until := o.From.Add(time.Duration(o.Seconds * float64(time.Second))); p.x(until) > 0 {
			fmt.Fprintf(&out, `<rect class="outage" x="%.1f" width="%.1f" height="%d"/>`, p.x(o.From), max(p.x(until)-p.x(o.From), 1), plotHeight)
		}
	}
	fmt.Fprintf(&out, `<line x1="%d" x2="%[1]d" y2="%d"/><polygon points="%.1f,%[2]d%[4]s %d,%[2]d"/><polyline points="%[4]s"/>`,
		plotWidth/2, plotHeight, p.x(p.points[0].At), line.String(), plotWidth)
	p.writeValues(&out)
	fmt.Fprintf(&out, `</svg><div class="axis"><span>%s, %s ago</span><span>%s</span><span>now, %s UTC</span></div>`,
		minuteText(p.now.Add(-p.span)), humanize.Duration(p.span), minuteText(p.now.Add(-p.span/2)), minuteText(p.now))
	return template.HTML(out.String())
}

func minuteText(at time.Time) string { return at.UTC().Format("15:04") }

// writeValues adds the tooltips of the plot. It covers the plot with vertical strips, each of which shows its largest
// backlog while the pointer is over it. A strip without a point repeats the previous strip's value.
func (p *backlogPlot) writeValues(out *strings.Builder) {
	const strips, width = 60, plotWidth / 60
	var largest [strips]*problems.Point
	for i := range p.points {
		point, strip := &p.points[i], min(int(p.x(p.points[i].At))/width, strips-1)
		if largest[strip] == nil || point.Bytes >= largest[strip].Bytes {
			largest[strip] = point
		}
	}
	var shown *problems.Point
	for strip, point := range largest {
		if shown = cmp.Or(point, shown); shown != nil {
			fmt.Fprintf(out, `<rect class="value" x="%d" width="%d" height="%d"><title>%s: %s, %s</title></rect>`,
				strip*width, width, plotHeight, shown.At.UTC().Format(time.TimeOnly), humanize.Count(shown.Samples, "sample"), humanize.Size(shown.Bytes))
		}
	}
}

// plotSources draws a time line that shows which source of a group was current at which time.
func plotSources(g *api.GroupStatus, now time.Time, span time.Duration) template.HTML {
	var out strings.Builder
	fmt.Fprintf(&out, `<svg class="line" viewBox="0 0 %d 10" preserveAspectRatio="none" role="img">`, plotWidth)
	end := now
	for i := len(g.Switchovers) - 1; i >= 0 && now.Sub(end) < span; i-- {
		c := &g.Switchovers[i]
		from, to := plotX(c.At, now, span), plotX(end, now, span)
		fmt.Fprintf(&out, `<rect class="s%d" x="%.1f" width="%.1f" height="10"><title>%s from %s on</title></rect>`,
			sourceColor(g, c.To), from, max(to-from-1, 1), template.HTMLEscapeString(c.To), c.At.UTC().Format("15:04:05"))
		end = c.At
	}
	out.WriteString("</svg>")
	return template.HTML(out.String())
}

// sourceColor returns the number of a source's colour in the time line of its group.
func sourceColor(g *api.GroupStatus, source string) int {
	for i := range g.Sources {
		if g.Sources[i].Name == source {
			return i % sourceColors
		}
	}
	return sourceColors - 1
}
