// Package plot draws charts as SVG: axes with units, bands, series with spreads, and a legend.
//
// [Chart.Figure] returns a line chart for an HTML page, whose style sheet colors the elements: series i has class "si",
// starting with s0, and other elements have descriptive classes. [Sheet.SVG] returns a standalone image with a style sheet
// of its own, and can also show [Bars] and [Lanes].
//
// Series have different marker shapes, for readers who cannot tell colors apart. The output is well-formed XML and has no
// external references.
//
// # Limits
//
// Points that an axis cannot show (non-positive on a logarithmic axis, or not a number) are gaps in their line. Text is
// not measured, so it is not wrapped either.
package plot
