package services

import (
	"errors"
	"fmt"
	"image/color"
	"os"
	"path/filepath"
	"strings"

	"gonum.org/v1/plot"
	"gonum.org/v1/plot/plotter"
	"gonum.org/v1/plot/vg"
	"gonum.org/v1/plot/vg/draw"

	"github.com/skep/skep/bench/figures"
)

func (s system) color() color.Color {
	return map[system]color.RGBA{
		skep: {0xe0, 0x9b, 0x13, 0xff}, docker: {0x1d, 0x63, 0xed, 0xff},
		nomad: {0x2a, 0x9d, 0x78, 0xff}, engines: {0xa8, 0xa8, 0xa8, 0xff},
	}[s]
}

// draw writes a picture of the main rows, with a bar for the median of each system.
func (r *results) draw(file string) error {
	p := plot.New()
	p.Title.Text = "Services on five real engines: seconds, less is better"
	p.Title.Padding = vg.Points(10)
	var names plot.ConstantTicks
	var ends plotter.XYLabels
	y := 0.0 // bars go down from 0, one unit apart
	for _, what := range []row{create100, withNetwork, update, lostWorker, recovered} {
		top := y
		for _, of := range allSystems() {
			took := figures.Median(r.times(what, of)).Seconds()
			if took == 0 {
				continue
			}
			bar, err := plotter.NewBarChart(plotter.Values{took}, vg.Points(12))
			if err != nil {
				return err
			}
			bar.Horizontal, bar.XMin, bar.Color, bar.LineStyle.Width = true, y, of.color(), 0
			p.Add(bar)
			ends.XYs = append(ends.XYs, plotter.XY{X: took, Y: y})
			ends.Labels = append(ends.Labels, fmt.Sprintf("%.1f   %s", took, of.title()))
			y--
		}
		if y < top {
			name := strings.NewReplacer(" → ", ",\n", "network ", "network\n").Replace(what.title())
			names = append(names, plot.Tick{Value: (top + y + 1) / 2, Label: name})
			y--
		}
	}
	if len(names) == 0 {
		return errors.New("none of the picture's rows was measured")
	}
	labels, err := plotter.NewLabels(ends)
	if err != nil {
		return err
	}
	labels.Offset.X = vg.Points(5)
	styles := []*draw.TextStyle{&p.Title.TextStyle, &p.Y.Tick.Label}
	for i := range labels.TextStyle {
		labels.TextStyle[i].YAlign = draw.YCenter
		styles = append(styles, &labels.TextStyle[i])
	}
	for _, style := range styles {
		style.Font.Variant = "Sans"
	}
	p.Add(labels)
	p.HideX()
	p.X.Min, p.X.Max = 0, 1.02*p.X.Max
	p.Y.Min, p.Y.Max = y+1, 0.5
	p.Y.Tick.Marker, p.Y.Tick.Length, p.Y.Width, p.Y.Padding = names, 0, 0, vg.Points(8)
	return save(p, 24*vg.Centimeter, vg.Points(60-15*y), file)
}

// save writes a plot with a white margin.
func save(p *plot.Plot, width, height vg.Length, file string) error {
	const margin = vg.Centimeter / 2
	picture, err := draw.NewFormattedCanvas(width, height, strings.TrimPrefix(filepath.Ext(file), "."))
	if err != nil {
		return err
	}
	canvas := draw.New(picture)
	canvas.SetColor(color.White)
	canvas.Fill(canvas.Rectangle.Path())
	p.Draw(draw.Crop(canvas, margin, -margin, margin, -margin))
	f, err := os.Create(file)
	if err != nil {
		return err
	}
	_, err = picture.WriteTo(f)
	return errors.Join(err, f.Close())
}
