//! Sets of block heights, stored as ranges.

use borsh::{BorshDeserialize, BorshSerialize};
use rangemap::RangeSet;
use std::io;
use std::ops::Range;

/// A set of heights. Empty ranges are ignored wherever one is given.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Heights(RangeSet<u64>);

impl Heights {
    /// Returns the maximal ranges, in ascending order.
    pub fn ranges(&self) -> impl DoubleEndedIterator<Item = Range<u64>> {
        self.0.iter().cloned()
    }

    /// Returns the number of heights.
    #[must_use]
    pub fn len(&self) -> u64 {
        self.ranges().map(|range| range.end - range.start).sum()
    }

    /// Returns whether there are no heights.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns whether `height` is in the set.
    #[must_use]
    pub fn contains(&self, height: u64) -> bool {
        self.0.contains(&height)
    }

    /// Returns whether any height of `range` is in the set.
    #[must_use]
    pub fn overlaps(&self, range: &Range<u64>) -> bool {
        !range.is_empty() && self.0.overlaps(range)
    }

    /// Returns the lowest height.
    #[must_use]
    pub fn first(&self) -> Option<u64> {
        self.0.first().map(|range| range.start)
    }

    /// Returns the height after the highest one; 0 if the set is empty.
    #[must_use]
    pub fn end(&self) -> u64 {
        self.0.last().map_or(0, |range| range.end)
    }

    /// Adds a range.
    pub fn insert(&mut self, range: Range<u64>) {
        if !range.is_empty() {
            self.0.insert(range);
        }
    }

    /// Returns the heights that are in either set.
    #[must_use]
    pub fn union(&self, other: &Self) -> Self {
        Self(&self.0 | &other.0)
    }

    /// Returns the heights that are in both sets.
    #[must_use]
    pub fn intersection(&self, other: &Self) -> Self {
        self.0.intersection(&other.0).collect()
    }

    /// Returns the heights that are not in `other`.
    #[must_use]
    pub fn without(&self, other: &Self) -> Self {
        self.0.iter().flat_map(|range| other.0.gaps(range)).collect()
    }

    /// Returns the heights in `range`.
    #[must_use]
    pub fn within(&self, range: Range<u64>) -> Self {
        self.intersection(&range.into())
    }

    /// Returns the heights that are in at least 1, 2, … `depth` of the sets.
    #[must_use]
    pub fn coverage<'a>(sets: impl IntoIterator<Item = &'a Self>, depth: usize) -> Vec<Self> {
        let mut levels = vec![Self::default(); depth];
        for set in sets {
            let mut carried = set.clone();
            for level in &mut levels {
                (*level, carried) = (level.union(&carried), level.intersection(&carried));
            }
        }
        levels
    }
}

impl FromIterator<Range<u64>> for Heights {
    fn from_iter<I: IntoIterator<Item = Range<u64>>>(ranges: I) -> Self {
        Self(ranges.into_iter().filter(|range| !range.is_empty()).collect())
    }
}

impl From<Range<u64>> for Heights {
    fn from(range: Range<u64>) -> Self {
        std::iter::once(range).collect()
    }
}

/// Formats the first ranges, such as `3, 7-9`.
impl std::fmt::Display for Heights {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        const SHOWN_MAX: usize = 16;
        let text = |range: Range<u64>| match range.end - 1 {
            last if last == range.start => last.to_string(),
            last => format!("{}-{last}", range.start),
        };
        let more = (self.0.len() > SHOWN_MAX).then(|| "…".to_owned());
        let parts: Vec<String> = self.ranges().take(SHOWN_MAX).map(text).chain(more).collect();
        f.write_str(&parts.join(", "))
    }
}

impl BorshSerialize for Heights {
    fn serialize<W: io::Write>(&self, writer: &mut W) -> io::Result<()> {
        self.ranges().collect::<Vec<_>>().serialize(writer)
    }
}

impl BorshDeserialize for Heights {
    fn deserialize_reader<R: io::Read>(reader: &mut R) -> io::Result<Self> {
        Ok(Vec::<Range<u64>>::deserialize_reader(reader)?.into_iter().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::collection::vec;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn coverage_and_difference_agree_with_counting(
            sets in vec(vec((0..40u64, 0..40u64), 0..4), 2..6),
        ) {
            let to_set = |ranges: &Vec<(u64, u64)>| ranges.iter().map(|it| it.0..it.1).collect();
            let sets: Vec<Heights> = sets.iter().map(to_set).collect();
            let (levels, rest) = (Heights::coverage(&sets, 3), sets[0].without(&sets[1]));
            for height in 0..40 {
                let count = |sets: &[Heights]| sets.iter().filter(|it| it.contains(height)).count();
                prop_assert_eq!(count(&levels), count(&sets).min(3));
                let is_rest = sets[0].contains(height) && !sets[1].contains(height);
                prop_assert_eq!(rest.contains(height), is_rest);
            }
        }
    }
}
