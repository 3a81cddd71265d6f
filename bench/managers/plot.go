package managers

import (
	"errors"
	"image/color"
	"math"
	"os"
	"slices"
	"strconv"

	"gonum.org/v1/plot"
	"gonum.org/v1/plot/plotter"
	"gonum.org/v1/plot/vg"
	"gonum.org/v1/plot/vg/draw"
	"gonum.org/v1/plot/vg/vgimg"
)

// colours are the colours of both systems in all plots.
func colours() map[string]color.Color {
	return map[string]color.Color{docker: color.RGBA{R: 0x1d, G: 0x63, B: 0xed, A: 0xff}, skep: color.RGBA{R: 0xe0, G: 0x9b, B: 0x13, A: 0xff}}
}

// plot draws the factor by which skep is better as a bar for each figure; bars to the left
// mean that its rival is better. A single system has no plot.
func (c comparison) plot(file string) error {
	rows := slices.DeleteFunc(c.rows(), func(r row) bool { return r.better == 0 })
	if len(rows) == 0 {
		return nil
	}
	slices.Reverse(rows) // the first figure is at the top
	p := plot.New()
	p.Title.Text = "How many times skep is better than " + c.rivalTitle()
	var names []string
	least, most := 0.5, 2.0
	better, worse := make(plotter.Values, len(rows)), make(plotter.Values, len(rows))
	for i, r := range rows {
		names = append(names, r.what)
		least, most = min(least, r.better), max(most, r.better)
		if r.better < 1 {
			worse[i] = math.Log10(r.better)
		} else {
			better[i] = math.Log10(r.better)
		}
	}
	for kind, values := range map[string]plotter.Values{skep: better, docker: worse} {
		bars, err := plotter.NewBarChart(values, vg.Points(10))
		if err != nil {
			return err
		}
		bars.Horizontal, bars.Color, bars.LineStyle.Width = true, colours()[kind], 0
		p.Add(bars)
	}
	p.NominalY(names...)
	p.X.Min, p.X.Max = math.Log10(least), math.Log10(1.2*most)
	p.X.Tick.Marker = plot.ConstantTicks(ratioTicks(least, most))
	p.Y.Min, p.Y.Max = -0.7, float64(len(rows))-0.3
	grid := plotter.NewGrid()
	grid.Horizontal.Color = nil
	p.Add(grid)
	return p.Save(26*vg.Centimeter, vg.Length(len(rows))*0.6*vg.Centimeter+2*vg.Centimeter, file)
}

// ratioTicks returns the ticks of an axis with logarithms of ratios.
func ratioTicks(least, most float64) []plot.Tick {
	ticks := logTicks(least, most)
	for i := range ticks {
		ticks[i].Value = math.Log10(ticks[i].Value)
	}
	return ticks
}

// plot draws a row of curves for each axis. A curve that grows proportionally is parallel to the
// dashed line; a rate is if it stays constant.
func (g growth) plot(file string) error {
	var rows [][]*plot.Plot
	for _, a := range axes() {
		var row []*plot.Plot
		for _, what := range a.figures {
			p, err := a.curve(g[a.name], what)
			if err != nil {
				return err
			}
			row = append(row, p)
		}
		rows = append(rows, row)
	}
	tiles := draw.Tiles{
		Rows: len(rows), Cols: len(rows[0]), PadX: vg.Centimeter, PadY: vg.Centimeter,
		PadTop: vg.Points(6), PadRight: vg.Points(12), PadBottom: vg.Points(6), PadLeft: vg.Points(6),
	}
	picture := vgimg.New(vg.Length(tiles.Cols)*11*vg.Centimeter, vg.Length(tiles.Rows)*9*vg.Centimeter)
	for i, row := range plot.Align(rows, tiles, draw.New(picture)) {
		for j, canvas := range row {
			rows[i][j].Draw(canvas)
		}
	}
	f, err := os.Create(file)
	if err != nil {
		return err
	}
	_, err = vgimg.PngCanvas{Canvas: picture}.WriteTo(f)
	return errors.Join(err, f.Close())
}

func (a axis) curve(c comparison, what string) (*plot.Plot, error) {
	p := plot.New()
	p.Title.Text, p.X.Label.Text = what, a.name
	p.X.Scale, p.Y.Scale = plot.LogScale{}, plot.LogScale{}
	p.X.Tick.Marker, p.Y.Tick.Marker = plot.TickerFunc(logTicks), plot.TickerFunc(logTicks)
	p.Legend.Top, p.Legend.Left = true, true
	p.Add(plotter.NewGrid())
	for _, kind := range []string{docker, skep} {
		var points plotter.XYs
		rate := false
		for _, r := range c[kind] {
			if f, ok := r.find(what); ok && f.Value > 0 {
				points = append(points, plotter.XY{X: float64(a.of(r)), Y: f.Value})
				p.Y.Label.Text, rate = f.Unit, f.More
			}
		}
		if len(points) == 0 {
			continue
		}
		line, dots, err := plotter.NewLinePoints(points)
		if err != nil {
			return nil, err
		}
		line.Color, dots.Color, dots.Shape = colours()[kind], colours()[kind], draw.CircleGlyph{}
		first, last := points[0], points[len(points)-1]
		proportion := plotter.XYs{first, {X: last.X, Y: first.Y * last.X / first.X}}
		if rate {
			proportion[1].Y = first.Y
		}
		linear, err := plotter.NewLine(proportion)
		if err != nil {
			return nil, err
		}
		linear.Color, linear.Dashes = color.Gray{Y: 0xa0}, []vg.Length{vg.Points(4), vg.Points(3)}
		p.Add(linear, line, dots)
		p.Legend.Add(kind, line)
	}
	return p, nil
}

// logTicks returns the ticks of a logarithmic axis, fewer for a long one.
func logTicks(least, most float64) []plot.Tick {
	var ticks []plot.Tick
	for decade := math.Pow(10, math.Floor(math.Log10(least))); decade <= most; decade *= 10 {
		for _, digit := range []float64{1, 2, 5} {
			if v := digit * decade; v >= least && v <= most && (digit == 1 || most/least < 50) {
				ticks = append(ticks, plot.Tick{Value: v, Label: strconv.FormatFloat(v, 'f', -1, 64)})
			}
		}
	}
	return ticks
}
