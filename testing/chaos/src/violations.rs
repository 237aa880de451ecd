//! The violations of a run, as its report lists them.

use std::collections::BTreeMap;

/// Maximum number of violations listed per kind. The rest are only counted.
const SHOWN_MAX: usize = 5;

/// Invariant violations, grouped by kind.
#[derive(Default)]
pub(crate) struct Violations {
    all: BTreeMap<&'static str, Vec<String>>,
}

impl Violations {
    pub(crate) fn add(&mut self, kind: &'static str, what: String) {
        self.all.entry(kind).or_default().push(what);
    }

    pub(crate) fn lines(self) -> Vec<String> {
        let mut lines = Vec::new();
        for (kind, all) in self.all {
            let more = all.len().saturating_sub(SHOWN_MAX);
            lines.extend(all.into_iter().take(SHOWN_MAX).map(|what| format!("{kind}: {what}")));
            if more > 0 {
                lines.push(format!("{kind}: {more} more of this kind"));
            }
        }
        lines
    }
}
