//! SVG pictures: charts of a run, with events as vertical lines, and maps of partitions.

use super::recorder::{Event, SecondStats};
use crate::svg::{GAP, LEFT, PANEL_HEIGHT, PANEL_WIDTH, canvas, panel};
use kanjo_api::cluster::ShardsView;
use kanjo_types::record::PARTITIONS;
use std::fmt::Write as _;

/// Renders one row of partitions per node, and highlights those that it lacked in `previous`.
pub fn placement(view: &ShardsView, previous: Option<&ShardsView>) -> String {
    const CELL_WIDTH: u64 = 13;
    const ROW_HEIGHT: u64 = 22;
    let bottom = ROW_HEIGHT * (view.holders.len() as u64 + 1);
    let mut out = canvas("the partitions of each node", bottom + ROW_HEIGHT);
    let x = |partition: u16| LEFT + CELL_WIDTH * u64::from(partition);
    for partition in (0..PARTITIONS as u16).step_by(8) {
        let _ = write!(out, "<text x=\"{}\" y=\"16\">{partition}</text>", x(partition));
    }
    for (y, holder) in (1..).map(|row| row * ROW_HEIGHT).zip(&view.holders) {
        let _ = write!(out, "<text class=\"t\" x=\"20\" y=\"{}\">{}</text>", y + 14, holder.name);
        let before = previous.unwrap_or(view).holders.iter().find(|it| it.node == holder.node);
        for partition in 0..PARTITIONS as u16 {
            let was_held = before.is_some_and(|it| it.held.contains(&partition));
            let fill = match (holder.held.contains(&partition), was_held) {
                (true, true) => "#2266aa",
                (true, false) => "#ee9922",
                (false, _) => "#eee",
            };
            let (x, width, height) = (x(partition), CELL_WIDTH - 1, ROW_HEIGHT - 3);
            let _ = write!(
                out,
                "<rect x=\"{x}\" y=\"{y}\" width=\"{width}\" height=\"{height}\" fill=\"{fill}\"/>"
            );
        }
    }
    let legend = if previous.is_some() { "blue: kept; orange: gained" } else { "blue: held" };
    let _ = writeln!(out, "<text x=\"{LEFT}\" y=\"{}\">{legend}</text></svg>", bottom + 14);
    out
}

/// Renders the chart of a run: throughput above, and latency below.
pub fn svg(title: &str, seconds: &[SecondStats], events: &[Event]) -> String {
    let payments: Vec<u64> = seconds.iter().map(|second| second.payments).collect();
    let latency: Vec<u64> = seconds.iter().map(|second| second.p99_us / 1_000).collect();
    let panels = [("payments per second", &*payments), ("time to finality, p99, ms", &*latency)];
    chart(title, panels, events)
}

/// Renders two panels, each with a title and one value per second.
pub fn chart(title: &str, panels: [(&str, &[u64]); 2], events: &[Event]) -> String {
    let (first, second) = (GAP + 20, 2 * GAP + PANEL_HEIGHT + 20);
    let height = second + PANEL_HEIGHT + 40;
    let mut out = canvas(title, height);
    // Nodes may finish recovering after the last payment.
    let last = panels.iter().map(|(_, values)| values.len() as u64).fold(2, u64::max) - 1;
    let last = events.iter().map(|event| event.at.as_secs()).fold(last, u64::max);
    for ((title, values), top) in panels.into_iter().zip([first, second]) {
        panel(&mut out, title, top, last, values);
    }
    for (number, event) in (1u64..).zip(events) {
        let x = LEFT + PANEL_WIDTH * event.at.as_secs() / last;
        let _ = write!(
            out,
            "<line class=\"e\" x1=\"{x}\" y1=\"{first}\" x2=\"{x}\" y2=\"{}\"/>\
             <text x=\"{}\" y=\"{}\">{number}</text>",
            second + PANEL_HEIGHT,
            x + 3,
            // Stagger the labels so that those of nearby events do not overlap.
            first + 12 + 13 * ((number - 1) % 3)
        );
    }
    let _ = writeln!(
        out,
        "<text x=\"{LEFT}\" y=\"{0}\">0 s</text>\
         <text x=\"{1}\" y=\"{0}\" text-anchor=\"end\">{last} s</text></svg>",
        second + PANEL_HEIGHT + 18,
        LEFT + PANEL_WIDTH
    );
    out
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn a_run_is_drawn_to_the_edges_of_its_panels() {
        let seconds = [0, 20_000, 10_000].map(|payments| SecondStats { payments, p99_us: 3_000 });
        let events =
            [Event { at: Duration::from_secs(1), description: "a node stopped".to_owned() }];
        let drawn = svg("a run", &seconds, &events);
        let (bottom, top) = (GAP + 20 + PANEL_HEIGHT, GAP + 20);
        let points =
            format!("{LEFT},{bottom} {},{top} {},", LEFT + PANEL_WIDTH / 2, LEFT + PANEL_WIDTH);
        assert!(drawn.contains(&points), "{drawn}");
        assert_eq!(drawn.matches("class=\"e\"").count(), 1);

        let late = [Event { at: Duration::from_secs(4), description: "it is back".to_owned() }];
        let drawn = svg("a run", &seconds, &late);
        assert!(drawn.contains(&format!(" {},{top} ", LEFT + PANEL_WIDTH / 4)), "{drawn}");
        assert!(drawn.contains(">4 s<"), "{drawn}");
    }
}
