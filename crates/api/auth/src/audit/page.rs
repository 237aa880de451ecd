//! Backward paging through an audit log, at a cost that does not depend on its length.
//!
//! Lines are returned as they are stored and are not checked, so that a reader can verify the hash
//! chain itself, and can still see a damaged log.

use crate::audit::reader::{AuditError, LINE_BYTES_MAX, files, path};
use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

/// The end of a page: a file's number and an offset in it. Its text form is `FILE.OFFSET`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AuditCursor {
    file: u32,
    offset: u64,
}

impl AuditCursor {
    /// The end of the log.
    pub const NEWEST: Self = Self { file: u32::MAX, offset: u64::MAX };

    /// Parses the text form.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (file, offset) = text.split_once('.')?;
        Some(Self { file: file.parse().ok()?, offset: offset.parse().ok()? })
    }
}

impl std::fmt::Display for AuditCursor {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}.{}", self.file, self.offset)
    }
}

/// Returns up to `limit` lines of one file that end before `cursor`, newest first, and the cursor
/// of the older ones, if there are any.
///
/// # Errors
/// Returns [`AuditError::Io`].
pub fn lines_before(
    directory: &Path,
    cursor: AuditCursor,
    limit: usize,
) -> Result<(Vec<String>, Option<AuditCursor>), AuditError> {
    let mut files = files(directory)?.into_iter().rev().filter(|file| *file <= cursor.file);
    let Some(file) = files.next() else { return Ok((Vec::new(), None)) };
    let path = path(directory, file);
    let read = || {
        let open = File::open(&path)?;
        let end =
            open.metadata()?.len().min(if file == cursor.file { cursor.offset } else { u64::MAX });
        let start = end.saturating_sub(2 * LINE_BYTES_MAX);
        let mut window = vec![0; usize::try_from(end - start).unwrap_or(0)];
        open.read_exact_at(&mut window, start).map(|()| (start, end, window))
    };
    let (start, mut end, window) = read().map_err(|error| AuditError::io(&path, error))?;
    let (mut lines, window_end) = (Vec::new(), end);
    for line in window.split_inclusive(|byte| *byte == b'\n').rev() {
        let line_start = end - line.len() as u64;
        // The window may begin within a line. One that fills it is damaged, and is shown in parts.
        let is_cut = line_start == start && start > 0 && end < window_end;
        if is_cut || lines.len() == limit {
            break;
        }
        // An unterminated last line is still being written.
        lines.extend(
            line.strip_suffix(b"\n").map(|line| String::from_utf8_lossy(line).into_owned()),
        );
        end = line_start;
    }
    let older = || files.next().map(|file| AuditCursor { file, offset: u64::MAX });
    Ok((lines, (end > 0).then_some(AuditCursor { file, offset: end }).or_else(older)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(24))]
        #[test]
        fn pages_hold_every_complete_line_once_and_newest_first(
            lengths in prop::collection::vec(prop::collection::vec(prop_oneof![0..9_usize, 600_000..900_000_usize], 0..6), 1..4),
            limit in 1..7_usize,
        ) {
            let (dir, mut expected) = (tempfile::tempdir().unwrap(), Vec::new());
            for (file, lengths) in (1..).zip(lengths) {
                let lines: Vec<String> = lengths.iter().map(|length| format!("{file}{}", "x".repeat(*length))).collect();
                let text: String = lines.iter().flat_map(|line| [line, "\n"]).chain(["torn"]).collect();
                std::fs::write(path(dir.path(), file), text).unwrap();
                expected.extend(lines);
            }
            let (mut found, mut next) = (Vec::new(), Some(AuditCursor::NEWEST));
            while let Some(cursor) = next {
                let cursor = AuditCursor::parse(&cursor.to_string()).unwrap();
                let (lines, older) = lines_before(dir.path(), cursor, limit).unwrap();
                prop_assert!(lines.len() <= limit);
                found.extend(lines);
                next = older;
            }
            found.reverse();
            prop_assert!(found == expected);
        }
    }
}
