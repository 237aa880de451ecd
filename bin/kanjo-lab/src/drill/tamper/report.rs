//! The report of `kanjo drill tamper`.

use super::data::FieldResult;
use super::details;
use super::forger::ForgeryResults;
use super::outcome::{Outcome, Tally};
use super::proofs::{ProofResults, Verdict};
use super::rollback::RollbackResult;
use crate::drill::common::DrillReport;
use crate::report::{Section, Table};
use kanjo_cli_kit::output::format::seconds;
use kanjo_cli_kit::output::text::grouped;
use serde_json::{Map, Value, json};
use std::time::Duration;

/// The results of all tamper tests.
pub struct Report {
    /// Bits flipped per kind of field.
    pub flips: u64,
    /// Number of payments in the ledger.
    pub payments: u64,
    /// Number of files in the node's data directory.
    pub files: u64,
    /// Bit flips in the files of a stopped node.
    pub data: Vec<FieldResult>,
    /// Forged blocks with valid checksums.
    pub forged: ForgeryResults,
    /// Rollback attacks.
    pub rollbacks: Vec<RollbackResult>,
    /// Modified proofs.
    pub proofs: ProofResults,
    /// Duration of the whole drill.
    pub elapsed: Duration,
}

impl DrillReport for Report {
    fn to_json(&self) -> Value {
        let missed = self.missed();
        json!({
            "ok": missed.is_empty(),
            "tried": self.tried(),
            "missed": missed,
            "flips": self.flips,
            "payments": self.payments,
            "files": self.files,
            "seconds": seconds(self.elapsed),
            "data": self.data.iter().map(field_json).collect::<Vec<_>>(),
            "forger": self.forged_json(),
            "rollbacks": self.rollbacks.iter().map(|older| json!({
                "change": older.what,
                "verify": older.verify,
                "start": older.start,
                "retained_proof": older.retained,
            })).collect::<Vec<_>>(),
            "proofs": self.proofs_json(),
        })
    }

    fn summary(&self) -> Section {
        let files = self.by_file();
        let table = Table::new(&files).text("file", |(file, _)| file);
        let missed = self.missed();
        let verdict = format!(
            "{} changes to files, blocks and proofs were tried. {} went undetected.",
            grouped(self.tried()),
            if missed.is_empty() { "None".to_owned() } else { grouped(missed.len() as u64) }
        );
        Section::new("Tamper detection")
            .table(details::with_outcomes(table, |(_, tally)| tally))
            .check(missed.is_empty(), verdict)
            .failures(missed)
            .fact("took", format!("{} s", seconds(self.elapsed)))
    }

    fn details(&self) -> Vec<Section> {
        details::sections(self)
    }
}

impl Report {
    /// Returns one line for each undetected change.
    fn missed(&self) -> Vec<String> {
        let mut missed = Vec::new();
        for field in &self.data {
            missed.extend(field.missed.iter().cloned());
        }
        for forged in &self.forged.changes {
            for caught in forged.detections.iter().filter(|caught| caught.found.is_none()) {
                missed.push(format!("{}, forged with {}", forged.what, caught.forger.key()));
            }
        }
        for part in self.forged.parts.iter().filter(|part| part.found < part.flips) {
            let bits = part.flips.saturating_sub(part.found);
            missed.push(format!("{bits} bits of {}, with valid checksums", part.name));
        }
        for older in self.rollbacks.iter().filter(|older| older.is_missed()) {
            missed.push(older.what.to_owned());
        }
        for proof in &self.proofs.bytes {
            let name = proof.name;
            missed.extend(proof.missed.iter().map(|missed| format!("proof ({name}), {missed}")));
        }
        for forged in self.proofs.forged.iter().filter(|forged| forged.refused.is_none()) {
            missed.push(format!("forged proof, {}", forged.what));
        }
        missed
    }

    /// Returns the total number of changes tried.
    fn tried(&self) -> u64 {
        let data: u64 = self.data.iter().map(|field| field.tally.total()).sum();
        let forged: usize = self.forged.changes.iter().map(|forged| forged.detections.len()).sum();
        let parts: u64 = self.forged.parts.iter().map(|part| part.flips).sum();
        let proofs: u64 = self.proofs.bytes.iter().map(|proof| proof.verdicts.total()).sum();
        let on_purpose = forged + self.rollbacks.len() + self.proofs.forged.len();
        data + parts + proofs + on_purpose as u64
    }

    /// Returns the outcome counts per kind of file, in file order.
    fn by_file(&self) -> Vec<(&str, Tally)> {
        let mut files: Vec<(&str, Tally)> = Vec::new();
        for field in &self.data {
            if let Some((_, tally)) = files.iter_mut().find(|(file, _)| *file == field.file) {
                tally.merge(&field.tally);
                continue;
            }
            files.push((field.file.as_str(), field.tally));
        }
        files
    }

    fn forged_json(&self) -> Value {
        let changes = self.forged.changes.iter().map(|forged| {
            let by = forged.detections.iter().map(|caught| {
                let (how, message) = caught.found.clone().unzip();
                (caught.forger.key().to_owned(), json!({ "detection": how, "message": message }))
            });
            let by = by.collect::<Map<String, Value>>();
            json!({ "change": forged.what, "forger": by, "node_starts": forged.starts })
        });
        let parts = self.forged.parts.iter().map(|part| {
            json!({
                "part": part.name,
                "flips": part.flips,
                "found": part.found,
                "example": part.example,
            })
        });
        json!({ "changes": changes.collect::<Vec<_>>(), "parts": parts.collect::<Vec<_>>() })
    }

    fn proofs_json(&self) -> Value {
        let bytes = self.proofs.bytes.iter().map(|proof| {
            let mut json = Map::new();
            json.insert("proof".to_owned(), proof.name.into());
            json.insert("bytes".to_owned(), proof.bytes.into());
            json.insert("flips".to_owned(), proof.verdicts.total().into());
            for verdict in Verdict::ALL {
                json.insert(
                    verdict.key().to_owned(),
                    proof.verdicts.count_at(verdict as usize).into(),
                );
            }
            Value::Object(json)
        });
        let forged = self.proofs.forged.iter();
        let forged = forged.map(|one| json!({ "change": one.what, "refused": one.refused }));
        json!({ "bytes": bytes.collect::<Vec<_>>(), "forged": forged.collect::<Vec<_>>() })
    }
}

fn field_json(field: &FieldResult) -> Value {
    let mut json = Map::new();
    json.insert("file".to_owned(), field.file.as_str().into());
    json.insert("field".to_owned(), field.name.as_str().into());
    json.insert("bytes".to_owned(), field.bytes.into());
    json.insert("flips".to_owned(), field.tally.total().into());
    for outcome in Outcome::ALL {
        json.insert(outcome.key().to_owned(), field.tally.count_at(outcome as usize).into());
    }
    json.insert("refused_and_found".to_owned(), field.also_found.into());
    json.insert("example".to_owned(), field.example.clone().into());
    Value::Object(json)
}
