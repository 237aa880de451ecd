//! Coverage of the formats by the fixtures. `spec/types.json` lists the variants that exist, so a
//! new operation, table or nested variant fails this test until it is listed as unreleased, or the
//! fixtures of a release have it.

use kanjo_compatibility::{Fixture, entries, fixtures_dir, releases};
use kanjo_types::stored::{Block, decode_signed};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::fs;

/// The enums, or their variants, that the fixtures need not contain.
const EXEMPT: &str = include_str!("exempt.txt");
/// The variants of the protocol version that is not released yet, and so has no fixtures.
pub const UNRELEASED: &str = include_str!("unreleased.txt");

/// Parts of a stored block that are not variants of a type.
const SPLIT: &str = "Block.sub_blocks";
const RETIREMENT: &str = "Row.retired";

/// Collects variants as `Enum.variant`, by walking JSON values along their described types.
struct Variants {
    types: Value,
    found: BTreeSet<String>,
}

impl Variants {
    fn new() -> Self {
        let text = fs::read(fixtures_dir().join("../../spec/types.json")).unwrap();
        let types = serde_json::from_slice::<Value>(&text).unwrap()["types"].take();
        Self { types, found: BTreeSet::new() }
    }

    fn add(&mut self, name: &str, value: Option<&Value>) {
        walk_named(&self.types, name, value, &mut self.found);
    }

    /// Adds the rows, the result codes, and the operations that succeeded.
    fn add_block(&mut self, block: &Block) {
        self.found.extend((!block.header.sub_blocks.is_empty()).then(|| SPLIT.to_owned()));
        for entry in &block.entries {
            self.add("ResultCode", Some(&json!(entry.result)));
            let operations = decode_signed(&entry.raw).unwrap().0.body.operations;
            for operation in operations.iter().filter(|_| entry.result.is_ok()) {
                self.add("Operation", Some(&json!(operation)));
            }
            for row in &entry.rows {
                self.add("Record", Some(&json!(row.record)));
                self.found.extend(row.retired.is_some().then(|| RETIREMENT.to_owned()));
            }
            for posting in entry.postings().unwrap().iter() {
                self.add("Posting", Some(&json!(posting)));
            }
        }
    }
}

/// Adds the variants that occur in a value, or all that can occur if there is no value.
fn walk(types: &Value, kind: &Value, value: Option<&Value>, found: &mut BTreeSet<String>) {
    if let Some(name) = kind.as_str() {
        walk_named(types, name, value, found);
    } else if let Some(inner) = kind.get("option") {
        if value != Some(&Value::Null) {
            walk(types, inner, value, found);
        }
    } else if let Some(inner) = kind.get("list") {
        match value {
            Some(list) => items(list).for_each(|item| walk(types, inner, Some(item), found)),
            None => walk(types, inner, None, found),
        }
    }
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn walk_named(types: &Value, name: &str, value: Option<&Value>, found: &mut BTreeSet<String>) {
    let definition = &types[name];
    walk_content(types, definition, value, found);
    for variant in items(&definition["variants"]) {
        let variant_name = variant["name"].as_str().unwrap();
        let content = value.map(|value| match definition["tag"].as_str() {
            Some(tag) => (value[tag] == variant_name).then_some(value),
            None => value.get(variant_name).or((value == variant_name).then_some(value)),
        });
        if content == Some(None) {
            continue;
        }
        // Without a value, only the first visit descends, because types are recursive.
        if found.insert(format!("{name}.{variant_name}")) || value.is_some() {
            walk_content(types, variant, content.flatten(), found);
        }
    }
}

fn walk_content(types: &Value, of: &Value, value: Option<&Value>, found: &mut BTreeSet<String>) {
    walk(types, &of["type"], value, found);
    for field in items(&of["fields"]) {
        let member = value.map(|value| &value[field["name"].as_str().unwrap()]);
        walk(types, &field["type"], member, found);
    }
}

/// Returns the names in a list with comments.
pub fn names_in(list: &str) -> impl Iterator<Item = &str> {
    list.lines().filter(|line| !line.starts_with('#')).flat_map(str::split_whitespace)
}

#[test]
fn the_fixtures_have_every_operation_table_and_kind_of_proof() {
    let (mut all, mut seen) = (Variants::new(), Variants::new());
    ["Operation", "Record", "Posting", "Proof"].iter().for_each(|name| all.add(name, None));
    all.found.extend([SPLIT, RETIREMENT].map(str::to_owned));
    for fixture in Fixture::all() {
        for ledger in [false, true].into_iter().flat_map(|clusters| fixture.ledgers(clusters)) {
            let running = fixture.start(&ledger);
            running.blocks().iter().for_each(|block| seen.add_block(block));
            running.stop();
        }
    }
    let ledgers = releases().into_iter().flat_map(|release| entries(&release.join("proofs")));
    for file in ledgers.flat_map(|ledger| entries(&ledger)) {
        let file: Value = serde_json::from_slice(&fs::read(file).unwrap()).unwrap();
        if let Some(proof) = file.get("proof") {
            seen.add("Proof", Some(proof));
        }
    }

    let exempt: BTreeSet<&str> = names_in(EXEMPT).chain(names_in(UNRELEASED)).collect();
    let (excused, missing): (Vec<_>, Vec<_>) = all.found.difference(&seen.found).partition(|it| {
        exempt.contains(it.as_str()) || exempt.contains(it.split_once('.').unwrap().0)
    });
    println!("{} variants, of which these are exempt: {excused:?}", all.found.len());
    assert!(missing.is_empty(), "no release has {missing:?}; list what is new in unreleased.txt");
    let needless: Vec<_> = exempt.iter().filter(|it| seen.found.contains(**it)).collect();
    assert!(needless.is_empty(), "remove {needless:?} from exempt.txt or unreleased.txt");
}
