//! SVG line charts: panels above each other, which share their horizontal axis.

use kanjo_cli_kit::output::text::grouped;
use kanjo_cli_kit::parse::millis;
use std::collections::BTreeMap;
use std::time::Duration;

/// Left margin for the axis labels, in pixels.
pub const LEFT: u64 = 80;
/// Size of a panel's plot area.
const PANEL_WIDTH: u64 = 840;
const PANEL_HEIGHT: u64 = 170;
const RIGHT: u64 = LEFT + PANEL_WIDTH;
/// Margin above and below each panel.
const GAP: u64 = 46;
const STYLE: &str = "text{font:12px sans-serif;fill:#444}.t{font-weight:bold;fill:#111}\
    .g{stroke:#ddd}.e{stroke:#c33;stroke-dasharray:4 3}.e+text{fill:#c33}\
    polyline{fill:none;stroke-width:1.5}";
/// The colours of a panel's lines, in order.
const COLOURS: [&str; 6] = ["#2266aa", "#228833", "#aa3377", "#555555", "#cc7700", "#3399aa"];

/// Lines with a common vertical axis.
pub struct Panel {
    /// What the lines show, with its unit.
    pub title: String,
    /// The name and the evenly spaced values of each line. The names form a legend.
    pub lines: Vec<(String, Vec<u64>)>,
}

/// A period that is shaded in all panels.
pub struct Band {
    pub from: Duration,
    pub to: Duration,
    /// The name of its colour in the legend.
    pub name: &'static str,
    pub colour: &'static str,
}

impl Panel {
    /// Creates a panel with one line.
    pub fn new(title: impl Into<String>, values: impl IntoIterator<Item = u64>) -> Self {
        Self { title: title.into(), lines: vec![(String::new(), Vec::from_iter(values))] }
    }

    /// Draws the panel. `last` is the index of the value at its right edge.
    fn draw(&self, top: u64, last: u64) -> String {
        let highest = self.lines.iter().flat_map(|(_, values)| values).copied().max();
        // The label of the middle line must be an integer.
        let axis_max = round_up(highest.unwrap_or(1)).next_multiple_of(2);
        let y = |value: u64| top + PANEL_HEIGHT - PANEL_HEIGHT * value / axis_max;
        let mut out = heading(LEFT, top - 8, &self.title);
        for value in [0, axis_max / 2, axis_max] {
            let y = y(value);
            out += &format!(r#"<line class="g" x1="{LEFT}" y1="{y}" x2="{RIGHT}" y2="{y}"/>"#);
            out += &text(LEFT - 8, y + 4, "end", &grouped(value));
        }
        let mut legend = String::new();
        for ((name, values), colour) in self.lines.iter().zip(COLOURS.iter().cycle()) {
            // A single value is drawn as a horizontal line.
            let values = if values.len() == 1 { &values.repeat(2) } else { values };
            let points = (0..).zip(values).map(|(at, it)| format!("{},{}", x(at, last), y(*it)));
            let points = points.collect::<Vec<_>>().join(" ");
            out += &format!(r#"<polyline stroke="{colour}" points="{points}"/>"#);
            if !name.is_empty() {
                legend += &legend_entry(name, colour);
            }
        }
        out + &text(RIGHT, top - 8, "end", &legend)
    }
}

/// Renders values that are `interval` apart. Each of `events` is a numbered vertical line.
pub fn over_time(
    title: &str,
    panels: &[Panel],
    interval: Duration,
    events: &[Duration],
    bands: &[Band],
) -> String {
    let interval_ms = millis(interval).max(1);
    // Nodes may finish recovering after the last value.
    let last = events.iter().map(|at| millis(*at) / interval_ms).fold(last_index(panels), u64::max);
    let length_ms = last * interval_ms;
    let x = |at: Duration| x(millis(at).min(length_ms), length_ms);
    let bottom = bottom(panels);
    let mut out = String::new();
    for Band { from, to, colour, .. } in bands {
        let width = (x(*to) - x(*from)).max(1);
        out.extend(tops(panels).map(|top| rectangle(x(*from), top, width, PANEL_HEIGHT, colour)));
    }
    let mut out = format!(r#"<g fill-opacity=".2">{out}</g>"#) + &draw(panels, last);
    for (index, x) in (0..).zip(events.iter().copied().map(x)) {
        out += &format!(r#"<line class="e" x1="{x}" y1="{GAP}" x2="{x}" y2="{bottom}"/>"#);
        // Stagger the labels so that those of nearby events do not overlap.
        out += &text(x + 3, GAP + 12 + 13 * (index % 3), "start", &grouped(index + 1));
    }
    let colours: BTreeMap<_, _> = bands.iter().map(|band| (band.name, band.colour)).collect();
    let legend: String = colours.iter().map(|(name, colour)| legend_entry(name, colour)).collect();
    out += &text(LEFT, bottom + 18, "start", "0 s");
    out += &text(LEFT + PANEL_WIDTH / 2, bottom + 18, "middle", &legend);
    out += &text(RIGHT, bottom + 18, "end", &format!("{} s", grouped(length_ms / 1_000)));
    canvas(title, bottom + GAP, &out)
}

/// Renders values at evenly spaced steps, each of which has a label of two lines.
pub fn over_steps(title: &str, panels: &[Panel], labels: &[[String; 2]]) -> String {
    let last = last_index(panels);
    let bottom = bottom(panels);
    let mut out = draw(panels, last);
    for (step, [first, second]) in (0..).zip(labels) {
        let anchor = if step == last { "end" } else { "middle" };
        out += &text(x(step, last), bottom + 18, anchor, first);
        out += &text(x(step, last), bottom + 34, anchor, second);
    }
    canvas(title, bottom + GAP, &out)
}

fn draw(panels: &[Panel], last: u64) -> String {
    panels.iter().zip(tops(panels)).map(|(panel, top)| panel.draw(top, last)).collect()
}

/// Returns the index of the last value of the longest line, but at least 1.
fn last_index(panels: &[Panel]) -> u64 {
    let lines = panels.iter().flat_map(|panel| &panel.lines);
    lines.map(|(_, values)| values.len() as u64).fold(2, u64::max) - 1
}

/// Returns the position of `at` on a horizontal axis that ends at `end`.
fn x(at: u64, end: u64) -> u64 {
    LEFT + PANEL_WIDTH * at / end
}

fn tops(panels: &[Panel]) -> impl Iterator<Item = u64> {
    (0..panels.len() as u64).map(|row| GAP + row * (GAP + PANEL_HEIGHT))
}

fn bottom(panels: &[Panel]) -> u64 {
    panels.len() as u64 * (GAP + PANEL_HEIGHT)
}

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

fn legend_entry(name: &str, colour: &str) -> String {
    format!(r#"<tspan fill="{colour}"> ■ {name}</tspan>"#)
}

/// Draws text that has its `anchor` (start, middle or end) at `x`.
pub fn text(x: u64, y: u64, anchor: &str, text: &str) -> String {
    format!(r#"<text x="{x}" y="{y}" text-anchor="{anchor}">{text}</text>"#)
}

/// Draws bold text.
pub fn heading(x: u64, y: u64, text: &str) -> String {
    format!(r#"<text class="t" x="{x}" y="{y}">{text}</text>"#)
}

/// Draws a filled rectangle.
pub fn rectangle(x: u64, y: u64, width: u64, height: u64, colour: &str) -> String {
    format!(r#"<rect x="{x}" y="{y}" width="{width}" height="{height}" fill="{colour}"/>"#)
}

/// Returns a picture with `content` on a white background.
pub fn canvas(title: &str, height: u64, content: &str) -> String {
    let width = RIGHT + 20;
    let background = rectangle(0, 0, width, height, "#fff");
    format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {width} {height}\" role=\"img\" \
         aria-label=\"{title}\"><style>{STYLE}</style>{background}{content}</svg>\n"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_axis_ends_at_a_round_number() {
        assert_eq!([1, 3, 11, 4_200, 5_000].map(round_up), [1, 5, 20, 5_000, 5_000]);
    }

    #[test]
    fn a_run_is_drawn_to_the_edges_of_its_panels() {
        let panels = [Panel::new("payments", [0, 20_000, 10_000])];
        let second = Duration::from_secs(1);
        let drawn = over_time("a run", &panels, second, &[second], &[]);
        let bottom = GAP + PANEL_HEIGHT;
        let points = format!("{LEFT},{bottom} {},{GAP} {RIGHT},", LEFT + PANEL_WIDTH / 2);
        assert!(drawn.contains(&points), "{drawn}");
        assert_eq!(drawn.matches("class=\"e\"").count(), 1);

        let drawn = over_time("a run", &panels, second, &[4 * second], &[]);
        assert!(drawn.contains(&format!(" {},{GAP} ", LEFT + PANEL_WIDTH / 4)), "{drawn}");
        assert!(drawn.contains(">4 s<"), "{drawn}");
    }
}
