//! Listings of numbered objects.
//!
//! S3 lists a thousand names a request, in ascending order, and a node adds a segment a minute. So
//! nothing here lists more than it needs, and each request has its own timeout.
//!
//! # Invariants
//! - [`Store::last`] takes one request if its hint is near, and otherwise a number that grows with
//!   the logarithm of the distance.

use crate::BackupError;
use crate::format::numbered;
use crate::target::Store;
use futures_util::{StreamExt as _, TryStreamExt as _};
use std::io::ErrorKind;
use std::path::Path;

/// Number of names that are taken from one response. One more would ask for the next.
const PAGE_NAMES: usize = 999;
const NUMBER_DIGITS: usize = 20;
/// The factor by which the steps of a search grow.
const STEP_FACTOR: u64 = 16;

/// The numbers of a directory from some number on, in ascending order.
struct Page {
    /// Each number, with its object's size if the listing gives that.
    objects: Vec<(u64, Option<u64>)>,
    /// The number from which the next page starts, unless this is the last.
    next: Option<u64>,
}

fn number_of(name: &str) -> Option<u64> {
    name.parse().ok().filter(|_| name.len() == NUMBER_DIGITS)
}

/// Lists a local directory, which has no order and therefore one page. It reads only the names.
fn local_page(dir: &Path, from: u64) -> Result<Page, BackupError> {
    let mut objects = Vec::new();
    let entries = match dir.read_dir() {
        Err(error) if error.kind() == ErrorKind::NotFound => None,
        entries => Some(entries.map_err(BackupError::io(dir))?),
    };
    for entry in entries.into_iter().flatten() {
        let name = entry.map_err(BackupError::io(dir))?.file_name();
        let number = name.to_str().and_then(number_of).filter(|it| *it >= from);
        objects.extend(number.map(|number| (number, None)));
    }
    objects.sort_unstable();
    Ok(Page { objects, next: None })
}

/// Finds the greatest number up to `most` among those that `page` lists, starting near `hint`.
fn search(
    mut page: impl FnMut(u64) -> Result<Page, BackupError>,
    hint: u64,
    most: u64,
) -> Result<Option<u64>, BackupError> {
    // The answer is `found`, or else within `low..=high`.
    let (mut found, mut low, mut high) = (None, 0, most);
    let mut step = PAGE_NAMES as u64;
    let mut from = hint.min(most).saturating_sub(step / 2);
    loop {
        let Page { mut objects, mut next } = page(from)?;
        // Names that are no numbers can fill a page.
        while let Some(further) = next.filter(|it| objects.is_empty() && *it <= high) {
            Page { objects, next } = page(further)?;
        }
        let last = objects.iter().map(|it| it.0).rfind(|it| *it <= high);
        found = last.or(found);
        step = step.saturating_mul(STEP_FACTOR);
        match next.filter(|next| *next <= high) {
            Some(next) => {
                low = next;
                from = low.saturating_add(step).min(low.midpoint(high));
            }
            None if last.is_some() || from <= low => return Ok(found),
            None => {
                high = from - 1;
                from = high.saturating_sub(step).max(low.midpoint(high));
            }
        }
        // One page holds a range this small.
        if high.saturating_sub(low) < PAGE_NAMES as u64 {
            from = low;
        }
    }
}

impl Store {
    fn page(&self, dir: &str, from: u64) -> Result<Page, BackupError> {
        if let Some(root) = &self.local {
            return local_page(&root.join(dir), from);
        }
        // The listing starts after this name, and so after others that extend the number before.
        let after = match from.checked_sub(1) {
            Some(before) => format!("{}z", numbered(dir, before)),
            None => format!("{dir}/0"),
        };
        let listing = self.objects.list_with_offset(Some(&self.path(dir)), &self.path(&after));
        let listed: Vec<_> = self.run(listing.take(PAGE_NAMES).try_collect())?;
        let name = |it: &object_store::ObjectMeta| it.location.filename().map(str::to_owned);
        let last = listed.get(PAGE_NAMES - 1).and_then(name);
        let next = last.and_then(|it| number_of(it.get(..NUMBER_DIGITS)?)?.checked_add(1));
        let objects = listed.iter().filter_map(|it| Some((number_of(&name(it)?)?, Some(it.size))));
        Ok(Page { objects: objects.collect(), next: next.filter(|next| *next > from) })
    }

    /// Returns the objects in `dir` from the number `from` on, and lists them as they are needed.
    fn objects_from(
        &self,
        dir: &str,
        from: u64,
    ) -> impl Iterator<Item = Result<(u64, Option<u64>), BackupError>> {
        let mut next = Some(from);
        let pages = std::iter::from_fn(move || {
            Some(self.page(dir, next.take()?).inspect(|page| next = page.next))
        });
        pages.flat_map(|page| match page {
            Ok(page) => page.objects.into_iter().map(Ok).collect(),
            Err(error) => vec![Err(error)],
        })
    }

    /// Returns the numbers of the objects in `dir`, from `from` on, in ascending order.
    pub(crate) fn numbers(
        &self,
        dir: &str,
        from: u64,
    ) -> impl Iterator<Item = Result<u64, BackupError>> {
        self.objects_from(dir, from).map(|object| Ok(object?.0))
    }

    /// Returns the numbers in `dir` from `from` on, each with its object's size in bytes.
    pub(crate) fn sizes(&self, dir: &str, from: u64) -> Result<Vec<(u64, u64)>, BackupError> {
        let sized = |(number, size): (u64, Option<u64>)| {
            Ok((number, size.map_or_else(|| self.size(&numbered(dir, number)), Ok)?))
        };
        self.objects_from(dir, from).map(|object| sized(object?)).collect()
    }

    /// Returns the least number in `dir` from `from` on.
    pub(crate) fn first(&self, dir: &str, from: u64) -> Result<Option<u64>, BackupError> {
        self.numbers(dir, from).next().transpose()
    }

    /// Returns the greatest number in `dir` up to `most`. Only the effort depends on `hint`.
    pub(crate) fn last(&self, dir: &str, hint: u64, most: u64) -> Result<Option<u64>, BackupError> {
        let hint = if self.local.is_some() { 0 } else { hint };
        search(|from| self.page(dir, from), hint, most)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Searches a sorted list, and returns the result with the number of requests.
    fn searched(all: &[u64], hint: u64, most: u64) -> (Option<u64>, usize) {
        let mut requests = 0;
        let page = |from| {
            requests += 1;
            let rest = &all[all.partition_point(|it| *it < from)..];
            let objects = rest.iter().take(PAGE_NAMES).map(|it| (*it, None)).collect();
            Ok(Page { objects, next: rest.get(PAGE_NAMES - 1).map(|it| it + 1) })
        };
        (search(page, hint, most).unwrap(), requests)
    }

    #[test]
    fn the_last_number_takes_few_requests_whatever_the_hint() {
        for (count, start, gap) in [
            (0, 0, 1),
            (1, 0, 1),
            (999, 0, 1),
            (1_000, 7, 1),
            (1_000_000, 0, 1),
            (1_000_000, 0, 15_000),
            (30_000, 1 << 40, 3),
        ] {
            let all: Vec<u64> = (0..count).map(|it| start + it * gap).collect();
            let end = start + count * gap;
            for hint in [0, start, end / 2, end, end + 5_000, end * 3, u64::MAX] {
                for most in [0, start.saturating_sub(1), end / 3, end, u64::MAX] {
                    let (found, requests) = searched(&all, hint, most);
                    assert_eq!(found, all.iter().copied().rfind(|it| *it <= most));
                    assert!(requests <= 80, "{requests} for {count} {gap} {hint} {most}");
                }
            }
            assert!(searched(&all, 0, u64::MAX).1 <= 24, "{count} {gap}");
            assert_eq!(searched(&all, end.saturating_sub(gap), u64::MAX).1, 1);
        }
    }
}
