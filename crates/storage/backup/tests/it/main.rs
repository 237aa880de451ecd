//! Integration tests of `kanjo-backup`, on a real directory.
#![allow(missing_docs, clippy::unwrap_used, clippy::indexing_slicing, reason = "tests")]

use kanjo_backup::{
    Backup, BackupError, Expiry, FileList, Key, Ledger, Record, RestoreKey, Source, Target, Tip,
    Writer,
};
use kanjo_types::{ChainId, Hash};
use std::fs;
use std::path::PathBuf;

/// `.0` blocks, of which those from height `.1` on differ from other histories.
struct History(u64, u64);

impl Source for History {
    fn next_height(&self) -> u64 {
        self.0
    }

    fn record(&self, height: u64) -> Result<Record, BackupError> {
        let hash = |at: u64| Hash([at as u8 + if at < self.1 { 1 } else { 101 }; 32]);
        Ok(Record {
            tip: Tip { height, header_hash: hash(height), time_ms: height },
            parent: height.checked_sub(1).map_or(Hash::ZERO, hash),
            entry: b"a confidential payment".to_vec(),
            certificate: None,
        })
    }
}

struct Fixture {
    dir: tempfile::TempDir,
    key: RestoreKey,
}

impl Fixture {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("log"), "a confidential login").unwrap();
        Self { dir, key: RestoreKey::generate().unwrap() }
    }

    fn target(&self, name: &str) -> Target {
        Target::Directory(self.dir.path().join(name))
    }

    fn writer(&self, target: &str, chain: u8, node: &str) -> Result<Writer, BackupError> {
        let ledger = Ledger { chain: ChainId(Hash([chain; 32])), genesis: Vec::new() };
        Writer::open(&self.target(target), &self.key.backup_key(), &ledger, node, node.as_bytes())
    }

    fn list(&self, names: &[&str]) -> FileList {
        names.iter().map(|name| (name.to_string(), self.dir.path().join(name))).collect()
    }

    /// Backs up each history in turn, and returns the bytes written.
    fn write(&self, target: &str, chain: u8, steps: &[History]) -> Result<u64, BackupError> {
        let mut writer = self.writer(target, chain, "a")?;
        for history in steps {
            writer.refresh()?;
            writer.write_blocks(history, &mut |_| {})?;
            writer.write_files(&|| Ok(self.list(&["log"])), 0)?;
        }
        Ok(writer.bytes_written)
    }

    /// Reads the whole backup `b`, and returns its number of blocks and the nodes' files.
    fn read(&self) -> Result<(u64, Vec<u8>), BackupError> {
        let backup = Backup::open(&self.target("b"), &self.key.backup_key(), None)?;
        let (mut count, mut content) = (0, Vec::new());
        backup.read_blocks(backup.first_height()?, |_| {
            count += 1;
            Ok::<_, BackupError>(true)
        })?;
        for node in backup.nodes()? {
            for (_, chunks) in backup.files(&node?, &self.key)?.iter() {
                for chunk in chunks {
                    content.extend_from_slice(&chunk?);
                }
            }
        }
        Ok((count, content))
    }

    fn segment(&self, target: &str, height: u64) -> PathBuf {
        self.dir.path().join(format!("{target}/blocks/{height:020}"))
    }

    fn node_objects(&self, kind: &str) -> Vec<PathBuf> {
        let list = |dir: PathBuf| fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
        let nodes = list(self.dir.path().join("b/nodes"));
        let mut objects: Vec<_> = nodes.flat_map(|node| list(node.join(kind))).collect();
        objects.sort();
        objects
    }

    fn assert_refused(&self, reason: &str) {
        let error = self.read().unwrap_err().to_string();
        assert!(error.contains(reason), "{error}");
    }
}

const STEPS: [History; 3] = [History(2, 99), History(4, 99), History(6, 99)];

#[test]
fn a_later_backup_writes_only_what_is_new() {
    let fixture = Fixture::new();
    let mut log: Vec<u8> = (0..300_000u32).flat_map(u32::to_le_bytes).collect();
    fs::write(fixture.dir.path().join("log"), &log).unwrap();
    assert!(fixture.write("b", 1, &STEPS).unwrap() > log.len() as u64);
    assert_eq!(fixture.write("b", 1, &STEPS).unwrap(), 0);
    log.extend_from_slice(b"another line");
    fs::write(fixture.dir.path().join("log"), &log).unwrap();
    assert!(fixture.write("b", 1, &[History(7, 99)]).unwrap() < 40_000);
    assert!(fixture.read().unwrap() == (7, log));
}

#[test]
fn no_object_shows_its_content_and_no_changed_or_truncated_one_is_accepted() {
    let fixture = Fixture::new();
    fixture.write("b", 1, &STEPS[..1]).unwrap();
    let mut objects = vec![fixture.dir.path().join("b/ledger"), fixture.segment("b", 0)];
    objects.extend(["manifests", "chunks"].into_iter().flat_map(|it| fixture.node_objects(it)));
    for object in objects {
        let good = fs::read(&object).unwrap();
        assert!(!String::from_utf8_lossy(&good).contains("confidential"));
        for at in (0..good.len()).step_by(7) {
            let mut bad = good.clone();
            bad[at] ^= 1;
            fs::write(&object, bad).unwrap();
            assert!(fixture.read().is_err(), "byte {at} of {object:?}");
        }
        fs::write(&object, &good[..good.len() - 1]).unwrap();
        fixture.assert_refused("is truncated");
        fs::write(&object, good).unwrap();
    }
    fs::remove_file(&fixture.node_objects("chunks")[0]).unwrap();
    fixture.assert_refused("is missing");
}

#[test]
fn missing_reordered_and_foreign_segments_are_refused_with_the_reason() {
    let fixture = Fixture::new();
    fixture.write("b", 1, &STEPS).unwrap();
    fixture.write("foreign", 2, &STEPS).unwrap();
    fixture.write("fork", 1, &[History(2, 1), History(4, 1)]).unwrap();
    let good = fs::read(fixture.segment("b", 2)).unwrap();
    for (target, height, reason) in [
        ("b", 4, "is out of place"),
        ("foreign", 2, "another ledger"),
        ("fork", 2, "another history"),
    ] {
        fs::copy(fixture.segment(target, height), fixture.segment("b", 2)).unwrap();
        fixture.assert_refused(reason);
    }
    fs::remove_file(fixture.segment("b", 2)).unwrap();
    fixture.assert_refused("lacks the blocks from height 2");
    fs::write(fixture.segment("b", 2), good).unwrap();
    fs::remove_file(fixture.segment("b", 4)).unwrap();
    fixture.assert_refused("lacks the blocks from height 4");
}

#[test]
fn a_writer_with_another_key_ledger_or_history_changes_nothing() {
    let mut fixture = Fixture::new();
    fixture.write("b", 1, &STEPS).unwrap();
    assert!(matches!(fixture.write("b", 2, &STEPS), Err(BackupError::WrongLedger { .. })));
    for fork in [History(6, 3), History(9, 3)] {
        assert!(matches!(fixture.write("b", 1, &[fork]), Err(BackupError::Diverged(5))));
    }
    // A node that is behind the backup is accepted only on the same history.
    for height in [2, 3, 4] {
        let fork = fixture.write("b", 1, &[History(height + 1, 2)]);
        assert!(matches!(fork, Err(BackupError::Diverged(at)) if at == height), "{fork:?}");
        assert_eq!(fixture.write("b", 1, &[History(height + 1, 99)]).unwrap(), 0);
    }
    let key = std::mem::replace(&mut fixture.key, RestoreKey::generate().unwrap());
    assert!(matches!(fixture.write("b", 1, &STEPS), Err(BackupError::WrongKey)));
    fixture.assert_refused("another key");
    fixture.key = key;
    assert_eq!(fixture.read().unwrap().0, 6);
}

#[test]
fn concurrent_writers_build_one_history() {
    let fixture = Fixture::new();
    std::thread::scope(|scope| {
        for step in 1..=3 {
            let steps: Vec<_> = (1..=30 / step).map(|n| History(n * step, 99)).collect();
            let fixture = &fixture;
            scope.spawn(move || fixture.write("b", 1, &steps).unwrap());
        }
    });
    assert_eq!(fixture.read().unwrap(), (30, b"a confidential login".to_vec()));
    // A writer that has not seen the others' segments loses the race for their names.
    fixture.writer("b", 1, "c").unwrap().write_blocks(&History(31, 99), &mut |_| {}).unwrap();
    assert_eq!(fixture.read().unwrap().0, 31);
}

#[test]
fn an_interrupted_backup_leaves_the_previous_files_current() {
    let fixture = Fixture::new();
    fixture.write("b", 1, &STEPS).unwrap();
    fs::write(fixture.dir.path().join("log"), "newer").unwrap();
    // A process that dies while it writes leaves a staged file.
    fs::write(format!("{}#1", fixture.segment("b", 6).display()), "half").unwrap();
    let unreadable = || Ok(fixture.list(&["log", "b"]));
    let mut writer = fixture.writer("b", 1, "a").unwrap();
    writer.write_files(&unreadable, 0).unwrap_err();
    assert_eq!(fixture.read().unwrap(), (6, b"a confidential login".to_vec()));
    fixture.write("b", 1, &[History(7, 99)]).unwrap();
    assert_eq!(fixture.read().unwrap(), (7, b"newer".to_vec()));
}

#[test]
fn deleted_files_of_a_node_are_stored_again() {
    let fixture = Fixture::new();
    let (dir, list) = (fixture.dir.path(), || Ok(fixture.list(&["log"])));
    let mut writer = fixture.writer("b", 1, "a").unwrap();
    writer.write_blocks(&STEPS[2], &mut |_| {}).unwrap();
    writer.write_files(&list, 0).unwrap();
    // The open writer must not publish a manifest of chunks that are gone.
    fs::remove_dir_all(dir.join("b/nodes")).unwrap();
    assert!(writer.write_files(&list, 0).unwrap_err().to_string().contains("is missing"));
    for _ in 0..2 {
        fixture.write("b", 1, &STEPS).unwrap();
        assert_eq!(fixture.read().unwrap(), (6, b"a confidential login".to_vec()));
        fs::remove_file(&fixture.node_objects("chunks")[0]).unwrap();
    }
}

#[test]
fn a_backup_key_with_one_wrong_digit_is_refused() {
    let good = RestoreKey::generate().unwrap().backup_key().encode();
    assert_eq!(good.parse::<Key>().unwrap().backup_key().encode(), good);
    for at in good.find(' ').unwrap() + 1..good.len() - 1 {
        let digit = if &good[at..=at] == "0" { "1" } else { "0" };
        let bad = format!("{}{digit}{}", &good[..at], &good[at + 1..]);
        assert!(matches!(bad.parse::<Key>(), Err(BackupError::InvalidKey)), "digit {at}");
    }
}

#[test]
fn a_manifest_cannot_name_a_file_outside_the_data_directory() {
    let fixture = Fixture::new();
    fixture.write("b", 1, &STEPS).unwrap();
    let mut writer = fixture.writer("b", 1, "a").unwrap();
    writer.write_files(&|| Ok(fixture.list(&["b/../log"])), 0).unwrap();
    fixture.assert_refused("not in the backup format");
}

#[test]
fn an_audit_log_is_superseded_only_if_it_was_not_appended_to() {
    let (fixture, log) = (Fixture::new(), "auth/audit/000001.jsonl");
    fs::create_dir_all(fixture.dir.path().join("auth/audit")).unwrap();
    let paths_after = |byte: u8, length: usize| -> Vec<String> {
        fs::write(fixture.dir.path().join(log), vec![byte; length]).unwrap();
        let mut writer = fixture.writer("b", 1, "a").unwrap();
        writer.write_files(&|| Ok(fixture.list(&[log])), 0).unwrap();
        let backup = Backup::open(&fixture.target("b"), &fixture.key.backup_key(), None).unwrap();
        let files = backup.files(&backup.nodes().unwrap().remove(0).unwrap(), &fixture.key);
        files.unwrap().iter().map(|(path, _)| path.display().to_string()).collect()
    };
    // The last append merges the small chunks into a large one.
    for length in [10, 70_000, 1_100_000] {
        assert_eq!(paths_after(1, length), [log]);
    }
    let [truncated, rewritten] = [2, 3].map(|sequence| format!("superseded/{sequence}/{log}"));
    assert_eq!(paths_after(1, 10), [log, &truncated]);
    assert_eq!(paths_after(2, 20), [log, &truncated, &rewritten]);
    assert_eq!(paths_after(2, 30), [log, &truncated, &rewritten]);
}

#[test]
fn a_base_leaves_every_retained_time_restorable_and_hides_no_blocks() {
    let fixture = Fixture::new();
    fixture.write("b", 1, &[10, 20, 30, 40, 50].map(|end| History(end, 99))).unwrap();
    let backup = fixture.writer("b", 1, "a").unwrap().backup;
    let next = |keep_from_ms, window_ms, step_ms, bytes_max| {
        backup.next_base(&Expiry { keep_from_ms, window_ms, step_ms, bytes_max }).unwrap()
    };
    assert_eq!(next(35, 9, 20, u64::MAX), Some(20));
    assert_eq!(next(35, 10, 0, u64::MAX), Some(10));
    assert_eq!(next(35, 9, 0, 1), Some(10));
    assert_eq!(next(9_999, 9, 0, u64::MAX), Some(30), "an idle ledger keeps a window");
    assert_eq!([next(35, 9, 21, u64::MAX), next(15, 9, 0, u64::MAX)], [None, None]);

    let write = |height, byte| {
        backup.write_base(height, b"manifest", [Ok::<_, BackupError>(vec![byte])].into_iter())
    };
    for height in [20, 20, 40] {
        write(height, 1).unwrap();
    }
    assert!(write(20, 2).is_err());
    assert_eq!(fixture.read().unwrap().0, 50);
    // A deletion is interrupted after its first object.
    fs::remove_file(fixture.segment("b", 0)).unwrap();
    assert_eq!(fixture.read().unwrap().0, 30);
    backup.delete_below(40).unwrap();
    assert!(backup.read_base(20, Some(0)).is_err() && !fixture.segment("b", 30).exists());
    fixture.write("b", 1, &[History(5, 99), History(55, 99)]).unwrap();
    assert_eq!(fixture.read().unwrap().0, 15);
    fs::remove_file(fixture.segment("b", 40)).unwrap();
    fixture.assert_refused("lacks the blocks from height 40");
}

#[test]
fn replaced_files_expire_unless_their_content_is_current_again() {
    let fixture = Fixture::new();
    let mut writer = fixture.writer("b", 1, "a").unwrap();
    writer.write_blocks(&History(1, 99), &mut |_| {}).unwrap();
    for (now_ms, content) in (1..).zip(["a", "bb", "ccc", "a"]) {
        fs::write(fixture.dir.path().join("log"), content).unwrap();
        writer.write_files(&|| Ok(fixture.list(&["log"])), now_ms).unwrap();
    }
    for (before_ms, left) in [(2, [4, 3]), (4, [2, 2]), (99, [1, 1])] {
        writer.expire_files(before_ms).unwrap();
        assert_eq!(["manifests", "chunks"].map(|it| fixture.node_objects(it).len()), left);
        assert_eq!(fixture.read().unwrap().1, b"a");
    }
}

#[test]
fn a_purge_deletes_only_the_old_versions_of_its_files() {
    let fixture = Fixture::new();
    let mut writer = fixture.writer("b", 1, "a").unwrap();
    writer.write_blocks(&History(1, 99), &mut |_| {}).unwrap();
    for (now_ms, length) in (1..).zip(1..=4) {
        fs::write(fixture.dir.path().join("log"), "l".repeat(length)).unwrap();
        fs::write(fixture.dir.path().join("names"), "n".repeat(length)).unwrap();
        writer.write_files(&|| Ok(fixture.list(&["log", "names"])), now_ms).unwrap();
    }
    for (before_ms, left) in [(2, [4, 8]), (3, [4, 7]), (3, [4, 7]), (99, [4, 5])] {
        writer.purge_files("names", before_ms).unwrap();
        assert_eq!(["manifests", "chunks"].map(|it| fixture.node_objects(it).len()), left);
        assert_eq!(fixture.read().unwrap().1, b"llllnnnn");
    }
    assert_eq!(fixture.node_objects("purged").len(), 1);
    writer.expire_files(99).unwrap();
    assert_eq!(["manifests", "chunks"].map(|it| fixture.node_objects(it).len()), [1, 2]);
}

#[test]
fn a_writer_without_the_operators_files_keeps_them() {
    let fixture = Fixture::new();
    let mut writer = fixture.writer("b", 1, "a").unwrap();
    writer.write_blocks(&History(1, 99), &mut |_| {}).unwrap();
    let key = ("operator-home/key".to_owned(), fixture.dir.path().join("log"));
    writer.write_files(&|| Ok(FileList::from([key.clone()])), 0).unwrap();
    writer.write_files(&|| Ok(FileList::new()), 0).unwrap();
    assert_eq!(fixture.read().unwrap().1, b"a confidential login");
    assert_eq!(fixture.node_objects("manifests").len(), 1);
}
