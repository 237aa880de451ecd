//! SVG line charts, for the reports of benchmarks and drills.

use kanjo_cli_kit::output::text::grouped;
use std::fmt::Write as _;

/// Width of a panel's plot area, in pixels.
pub const PANEL_WIDTH: u64 = 840;
/// Its height.
pub const PANEL_HEIGHT: u64 = 170;
/// Left margin for the axis labels.
pub const LEFT: u64 = 80;
/// Margin above the first panel and between panels.
pub const GAP: u64 = 46;
const STYLE: &str = "text{font:12px sans-serif;fill:#444}.t{font-weight:bold;fill:#111}\
    .g{stroke:#ddd}.e{stroke:#c33;stroke-dasharray:4 3}.e+text{fill:#c33}\
    polyline{fill:none;stroke-width:1.5}";
/// The colours of a panel's lines, in order.
const COLOURS: [&str; 6] = ["#2266aa", "#228833", "#aa3377", "#555555", "#cc7700", "#3399aa"];

/// Rounds up to 1, 2 or 5 times a power of ten.
fn round_up(number: u64) -> u64 {
    let mut power = 1;
    loop {
        for factor in [1, 2, 5] {
            if factor * power >= number {
                return factor * power;
            }
        }
        power *= 10;
    }
}

/// Draws one panel. `last` is the index of the value at its right edge.
pub fn panel(out: &mut String, title: &str, top: u64, last: u64, values: &[u64]) {
    panel_of_lines(out, title, top, last, &[("", values)]);
}

/// Works like [`panel`] for several lines, whose names form a legend.
pub fn panel_of_lines(
    out: &mut String,
    title: &str,
    top: u64,
    last: u64,
    lines: &[(&str, &[u64])],
) {
    let highest = lines.iter().flat_map(|(_, values)| *values).copied().max();
    // The label of the middle line must be an integer.
    let axis_max = round_up(highest.unwrap_or(1)).next_multiple_of(2);
    // Writing to a `String` cannot fail.
    let _ = write!(out, "<text class=\"t\" x=\"{LEFT}\" y=\"{}\">{title}</text>", top - 8);
    for part in 0..=2 {
        let y = top + PANEL_HEIGHT - PANEL_HEIGHT * part / 2;
        let _ = write!(
            out,
            "<line class=\"g\" x1=\"{LEFT}\" y1=\"{y}\" x2=\"{}\" y2=\"{y}\"/>\
             <text x=\"{}\" y=\"{}\" text-anchor=\"end\">{}</text>",
            LEFT + PANEL_WIDTH,
            LEFT - 8,
            y + 4,
            grouped(axis_max * part / 2)
        );
    }
    let mut legend = String::new();
    for ((name, values), colour) in lines.iter().zip(COLOURS.iter().cycle()) {
        let points = (0u64..).zip(*values).map(|(at, value)| {
            format!(
                "{},{}",
                LEFT + PANEL_WIDTH * at / last,
                top + PANEL_HEIGHT - PANEL_HEIGHT * value / axis_max
            )
        });
        let points = points.collect::<Vec<_>>().join(" ");
        let _ = write!(out, "<polyline stroke=\"{colour}\" points=\"{points}\"/>");
        if !name.is_empty() {
            let _ = write!(legend, "<tspan fill=\"{colour}\"> ■ {name}</tspan>");
        }
    }
    let (x, y) = (LEFT + PANEL_WIDTH, top - 8);
    let _ = write!(out, "<text x=\"{x}\" y=\"{y}\" text-anchor=\"end\">{legend}</text>");
}

/// Opens a picture with a white background.
pub fn canvas(title: &str, height: u64) -> String {
    let width = LEFT + PANEL_WIDTH + 20;
    format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {width} {height}\" role=\"img\" \
         aria-label=\"{title}\"><style>{STYLE}</style>\
         <rect width=\"{width}\" height=\"{height}\" fill=\"#fff\"/>"
    )
}

/// Renders one panel per series, over evenly spaced steps. Each step has a label of two lines.
pub fn steps(title: &str, labels: &[[String; 2]], series: &[(&str, Vec<u64>)]) -> String {
    let bottom = (GAP + PANEL_HEIGHT) * series.len() as u64;
    let mut out = canvas(title, bottom + GAP);
    let last = labels.len().max(2) as u64 - 1;
    for (row, (title, values)) in (0..).zip(series) {
        // A single value is drawn as a horizontal line.
        let values = if values.len() == 1 { &values.repeat(2) } else { values };
        panel(&mut out, title, GAP + row * (GAP + PANEL_HEIGHT), last, values);
    }
    for (step, lines) in (0..).zip(labels) {
        let x = LEFT + PANEL_WIDTH * step / last;
        let anchor = if step == last { "end" } else { "middle" };
        for (y, line) in [bottom + 18, bottom + 34].into_iter().zip(lines) {
            let _ = write!(out, "<text x=\"{x}\" y=\"{y}\" text-anchor=\"{anchor}\">{line}</text>");
        }
    }
    out + "</svg>\n"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_axis_ends_at_a_round_number() {
        assert_eq!([1, 3, 11, 4_200, 5_000].map(round_up), [1, 5, 20, 5_000, 5_000]);
    }
}
