//! Single-bit flips in the files of a stopped node.

use super::TamperContext;
use super::image::{BitFlip, remove};
use super::layout;
use super::operator::{self, QueryReply};
use super::outcome::{Observation, Outcome, Tally};
use crate::bench::bar;
use kanjo_cli_devnet::load::on_all_cores;
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::{CliError, CliResult};

/// Results of the bit flips in one kind of field.
pub struct FieldResult {
    /// Kind of file.
    pub file: String,
    /// Kind of field.
    pub name: String,
    /// Total size of all fields of this kind, in bytes.
    pub bytes: u64,
    /// Count of each outcome.
    pub tally: Tally,
    /// Number of flips that prevented start-up and were also detected by `kanjo verify`.
    pub also_found: u64,
    /// The first message that any flip produced.
    pub example: Option<String>,
    /// A description of every undetected flip.
    pub missed: Vec<String>,
}

/// Flips `count` bits in each kind of field, each in a fresh copy of the data directory.
pub fn run(ctx: &Context, drill: &TamperContext, count: u64) -> CliResult<Vec<FieldResult>> {
    let fields = layout::fields(&drill.ledger.image, drill.ledger.chain);
    let flips: Vec<Vec<BitFlip>> = fields.iter().map(|field| field.flips(count)).collect();
    let all: Vec<BitFlip> = flips.iter().flatten().copied().collect();
    let progress = bar(ctx, "Data", all.len() as u64);
    let observed = on_all_cores(all.len(), |number| {
        let flip = all.get(number).ok_or_else(|| CliError::new("drill", "no such change"))?;
        let observed = observe_flip(drill, number, *flip);
        progress.inc(1);
        observed
    });
    progress.finish_and_clear();
    let mut observed = observed?.into_iter();
    let results = fields.into_iter().zip(flips).map(|(field, flips)| {
        let mut result = FieldResult {
            bytes: field.bytes(),
            file: field.file,
            name: field.name,
            tally: Tally::default(),
            also_found: 0,
            example: None,
            missed: Vec::new(),
        };
        for (flip, observed) in flips.iter().zip(observed.by_ref()) {
            result.record(drill, *flip, &observed);
        }
        result
    });
    Ok(results.collect())
}

impl FieldResult {
    fn record(&mut self, drill: &TamperContext, flip: BitFlip, observed: &Observation) {
        let outcome = observed.outcome();
        self.tally.add(outcome as usize);
        if outcome == Outcome::RefusedAtStart && observed.verify_finding.is_some() {
            self.also_found += 1;
        }
        if outcome == Outcome::Missed {
            let path = drill.ledger.image.files.get(flip.file).map(|stored| stored.path.display());
            let path = path.map(|path| path.to_string()).unwrap_or_default();
            let what = observed.message().unwrap_or_default();
            let BitFlip { offset, mask, .. } = flip;
            self.missed.push(format!("{path}, byte {offset}, bits {mask:#04x}: {what}"));
        }
        if self.example.is_none() {
            self.example = observed.message().map(str::to_owned);
        }
    }
}

/// Flips one bit, verifies the files, then starts a node on them and queries it.
fn observe_flip(drill: &TamperContext, number: usize, flip: BitFlip) -> CliResult<Observation> {
    let image = &drill.ledger.image;
    let dir = drill.scratch.join(format!("copy-{number}"));
    image.write(&dir, Some(flip))?;
    let found = operator::verify(&dir).map(|finding| operator::format_finding(&finding, &dir));
    remove(&dir)?;
    // Opening the log for verification may repair it, so the node gets a fresh copy.
    image.write(&dir, Some(flip))?;
    // Index damage only shows when the affected transaction is looked up, so query them all.
    let stored = image.files.get(flip.file);
    let is_index = stored.is_some_and(|stored| stored.path.starts_with("index"));
    let queries = &drill.ledger.queries;
    let query_count = if is_index { queries.len() } else { drill.ledger.basic_query_count };
    let visit = operator::run_node(&dir, queries.get(..query_count).unwrap_or(queries))?;
    let was_rebuilt = image.was_rebuilt(&dir, flip);
    remove(&dir)?;
    let mut observed = Observation {
        start_error: visit.start_error,
        verify_finding: found,
        read_error: visit.stop_error,
        warning: visit.warning,
        was_rebuilt,
        ..Observation::default()
    };
    for ((reply, expected), query) in visit.replies.iter().zip(&drill.expected).zip(queries) {
        match reply {
            QueryReply::Failed(why) => {
                observed.read_error.get_or_insert_with(|| why.clone());
            }
            QueryReply::Response(_) if reply == expected => {}
            QueryReply::Response(answer) => {
                observed.wrong_response =
                    Some(format!("{query:?} returned a different response: {answer}"));
            }
        }
    }
    check_not_out_of_space(&observed)?;
    Ok(observed)
}

/// Fails if the copy ran out of disk space, which would invalidate the observation.
fn check_not_out_of_space(observed: &Observation) -> CliResult {
    let mut reply =
        [&observed.start_error, &observed.verify_finding, &observed.read_error, &observed.warning]
            .into_iter()
            .flatten();
    match reply.find(|text| text.contains("No space left")) {
        None => Ok(()),
        Some(text) => {
            Err(CliError::new("file", format!("not enough disk space for copies: {text}"))
                .hint("use a directory with more free space: kanjo drill tamper --copies DIR"))
        }
    }
}
