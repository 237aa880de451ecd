//! Runs third-party sqllogictest files; see `sqllogictest/README.md`.
//!
//! Each record passes, is refused as unsupported, fails or is skipped. The counts are pinned for
//! each file.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::panic)] // Allowed in tests.

use crate::common;

use common::node::Node;
use parking_lot::Mutex;
use sqllogictest::{
    AsyncDB, ColumnType, Condition, DBOutput, QueryExpect, Record, Runner, StatementExpect,
};
use std::collections::BTreeMap;
use std::fmt::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio_postgres::{Client, SimpleQueryMessage};

/// A column's type letter in a test file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Kind(char);

impl ColumnType for Kind {
    fn from_char(ch: char) -> Option<Self> {
        Some(Self(ch))
    }

    fn to_char(&self) -> char {
        self.0
    }
}

/// The result format of a test suite.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Style {
    /// DataFusion's format: one row per line.
    Rows,
    /// SQLite's format: one value per line, with numbers formatted by the column's type letter.
    Values,
}

/// The column that the runner adds to tables without a primary key. It is removed from results.
const KEY: &str = "suite_key";

/// A server error, displayed with its SQLSTATE.
#[derive(Debug)]
struct ServerError(tokio_postgres::Error);

impl fmt::Display for ServerError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0.as_db_error() {
            Some(error) => write!(f, "[{}] {}", error.code().code(), error.message()),
            None => self.0.fmt(f),
        }
    }
}

impl std::error::Error for ServerError {}

/// A connection that adapts statements and results to the conventions of the test files.
struct SuiteConnection {
    client: Client,
    /// The expected column types of the next query.
    kinds: Arc<Mutex<Vec<Kind>>>,
    style: Style,
}

#[async_trait::async_trait]
impl AsyncDB for SuiteConnection {
    type Error = ServerError;
    type ColumnType = Kind;

    async fn run(&mut self, sql: &str) -> Result<DBOutput<Kind>, Self::Error> {
        let kinds = self.kinds.lock().clone();
        let mut names: Option<Vec<String>> = None;
        let (mut rows, mut count) = (Vec::new(), 0);
        for statement in adapt_ddl(&self.client, sql).await? {
            for message in self.client.simple_query(&statement).await.map_err(ServerError)? {
                match message {
                    SimpleQueryMessage::RowDescription(columns) => {
                        names = Some(columns.iter().map(|of| of.name().to_owned()).collect());
                    }
                    SimpleQueryMessage::Row(row) => {
                        let kept = names.iter().flatten().enumerate();
                        let kept = kept.filter(|(_, name)| *name != KEY).map(|(at, _)| row.get(at));
                        let kept = kept.enumerate().map(|(at, value)| {
                            let kind = kinds.get(at).copied().unwrap_or(Kind('?'));
                            format_value(value, kind, self.style)
                        });
                        rows.push(kept.collect::<Vec<String>>());
                    }
                    SimpleQueryMessage::CommandComplete(rows) => count = rows,
                    _ => {}
                }
            }
        }
        Ok(match names {
            Some(names) => {
                let columns = names.iter().filter(|name| *name != KEY).count();
                DBOutput::Rows { types: vec![Kind('?'); columns], rows }
            }
            // DataFusion's files read the number of affected rows as a result.
            None if !kinds.is_empty() => {
                DBOutput::Rows { types: vec![Kind('?')], rows: vec![vec![count.to_string()]] }
            }
            None if sql.trim_start().to_uppercase().starts_with("CREATE") => {
                DBOutput::StatementComplete(0)
            }
            None => DBOutput::StatementComplete(count),
        })
    }

    async fn shutdown(&mut self) {}

    fn engine_name(&self) -> &'static str {
        match self.style {
            Style::Rows => "postgres",
            Style::Values => "postgresql",
        }
    }

    fn error_sql_state(error: &Self::Error) -> Option<String> {
        error.0.code().map(|code| code.code().to_owned())
    }
}

/// Formats a value as the test files do.
fn format_value(value: Option<&str>, kind: Kind, style: Style) -> String {
    let Some(value) = value else { return "NULL".to_owned() };
    let number = || value.parse::<f64>().ok();
    match (style, kind.0) {
        (_, 'T') if value.is_empty() => "(empty)".to_owned(),
        (Style::Rows, _) if value.starts_with("\\x") => value[2..].to_owned(),
        (Style::Values, 'I') => match value {
            "t" => "1".to_owned(),
            "f" => "0".to_owned(),
            _ => value.split('.').next().unwrap_or_default().to_owned(),
        },
        (Style::Values, 'R') => number().map_or(value.to_owned(), |number| format!("{number:.3}")),
        (Style::Rows, 'B') => match value {
            "t" => "true".to_owned(),
            "f" => "false".to_owned(),
            _ => value.to_owned(),
        },
        (Style::Rows, 'R') => match number().filter(|number| number.is_finite()) {
            Some(number) if value.len() > 14 || value.contains('.') => {
                let text = format!("{number:.12}");
                text.trim_end_matches('0').trim_end_matches('.').to_owned()
            }
            _ => value.to_owned(),
        },
        (Style::Rows, 'P') => value.replacen(' ', "T", 1).replace("+00", "Z"),
        (Style::Rows, '?') if value.starts_with('{') && value.ends_with('}') => {
            format!("[{}]", value[1..value.len() - 1].replace(',', ", "))
        }
        _ => value.to_owned(),
    }
}

/// Column types in the test files that Kanjo lacks, and their substitutes.
const TYPES: [(&str, &str); 12] = [
    ("TINYINT UNSIGNED", "SMALLINT"),
    ("SMALLINT UNSIGNED", "INTEGER"),
    ("INT UNSIGNED", "BIGINT"),
    ("INTEGER UNSIGNED", "BIGINT"),
    ("BIGINT UNSIGNED", "NUMERIC(20, 0)"),
    ("TINYINT", "SMALLINT"),
    ("DOUBLE PRECISION", "NUMERIC(38, 12)"),
    ("DOUBLE", "NUMERIC(38, 12)"),
    ("FLOAT", "NUMERIC(38, 12)"),
    ("REAL", "NUMERIC(38, 12)"),
    ("STRING", "TEXT"),
    ("TIMESTAMP", "TIMESTAMPTZ"),
];

/// Adapts a CREATE TABLE for Kanjo: adds a primary key, substitutes types, and turns `AS query`
/// into a separate INSERT.
async fn adapt_ddl(client: &Client, sql: &str) -> Result<Vec<String>, ServerError> {
    let unchanged = || Ok(vec![sql.to_owned()]);
    let upper = sql.to_uppercase();
    let trimmed = upper.trim_start();
    let is_table = ["CREATE TABLE", "CREATE TEMPORARY TABLE", "CREATE OR REPLACE TABLE"]
        .iter()
        .any(|words| trimmed.starts_with(words));
    if !is_table {
        return unchanged();
    }
    let words = |text: &str| text.split_whitespace().map(str::to_uppercase).collect::<Vec<_>>();
    let query_of = |text: &str| match words(text).first() {
        Some(word) if word == "AS" => {
            Some(text.trim_start()[2..].trim().trim_end_matches(';').to_owned())
        }
        _ => None,
    };
    let open = sql.find('(').unwrap_or(sql.len());
    let as_word = |at: &usize| query_of(&sql[*at..]).is_some() && sql[..*at].ends_with(' ');
    let (head, mut columns, query) =
        match (0..open).filter(|at| sql.is_char_boundary(*at)).find(as_word) {
            Some(at) => {
                let query = query_of(&sql[at..]).unwrap();
                (sql[..at].trim_end(), columns_of(client, &query).await?, Some(query))
            }
            None => {
                let mut depth = 0;
                let close = sql.char_indices().skip_while(|(at, _)| *at < open).find(|(_, ch)| {
                    depth += i32::from(*ch == '(') - i32::from(*ch == ')');
                    depth == 0
                });
                let Some((close, _)) = close else { return unchanged() };
                let columns = sql[open + 1..close].trim_end().trim_end_matches(',').to_owned();
                (sql[..open].trim_end(), columns, query_of(&sql[close + 1..]))
            }
        };
    for (theirs, ours) in TYPES {
        columns = replace_word(&columns, theirs, ours);
    }
    if !columns.to_uppercase().contains("PRIMARY KEY") {
        write!(columns, ", {KEY} bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY").unwrap();
    }
    let name = head.split_whitespace().last().unwrap();
    let insert = query.map(|query| format!("INSERT INTO {name} {query}"));
    Ok([format!("{head} ({columns})")].into_iter().chain(insert).collect())
}

/// Returns the names and types of a query's result columns.
async fn columns_of(client: &Client, query: &str) -> Result<String, ServerError> {
    let prepared = client.prepare(query).await.map_err(ServerError)?;
    let column =
        |column: &tokio_postgres::Column| format!("\"{}\" {}", column.name(), column.type_());
    Ok(prepared.columns().iter().map(column).collect::<Vec<String>>().join(", "))
}

/// Replaces whole words, ignoring case.
fn replace_word(text: &str, from: &str, to: &str) -> String {
    let upper = text.to_uppercase();
    let mut out = String::new();
    let mut at = 0;
    while let Some(found) = upper[at..].find(from).map(|found| at + found) {
        let end = found + from.len();
        let is_word = |ch: Option<char>| ch.is_some_and(|of| of.is_alphanumeric() || of == '_');
        out.push_str(&text[at..found]);
        let inside =
            is_word(upper[..found].chars().next_back()) || is_word(upper[end..].chars().next());
        out.push_str(if inside { &text[found..end] } else { to });
        at = end;
    }
    out + &text[at..]
}

/// Returns whether a record is specific to DataFusion: its plans, files, settings or types.
fn is_datafusion_specific(sql: &str) -> bool {
    let upper = sql.to_uppercase();
    let begins = [
        "EXPLAIN",
        "CREATE EXTERNAL",
        "CREATE UNBOUNDED EXTERNAL",
        "SET DATAFUSION",
        "COPY",
        "RESET",
        "SHOW",
        "DESCRIBE",
        "SELECT INTERVAL",
    ];
    let has = [
        "ARROW_",
        "DATAFUSION.",
        "INFORMATION_SCHEMA",
        "UNSIGNED",
        "::TINYINT",
        "'NAN'",
        "-NAN",
        "STRUCT(",
        "EXCLUDE",
        "* EXCEPT",
    ];
    begins.iter().any(|words| upper.trim_start().starts_with(words))
        || has.iter().any(|words| upper.contains(words))
}

/// The outcomes of the records of one file.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
struct Counts {
    passed: usize,
    refused: usize,
    failed: usize,
    skipped: usize,
}

/// The SQLSTATEs that count as refusals: unsupported feature, undefined function, undefined type.
const UNSUPPORTED_CODES: [&str; 3] = ["[0A000]", "[42883]", "[42704]"];
/// Undefined table: a skipped or refused record would have created it.
const NO_TABLE: &str = "[42P01]";

async fn run(file: &Path, style: Style, log: &mut String) -> Counts {
    let node = Node::start();
    let kinds = Arc::new(Mutex::new(Vec::new()));
    let clients = || async {
        let client = node.connect("alice").await;
        Ok(SuiteConnection { client, kinds: Arc::clone(&kinds), style })
    };
    let mut runner = Runner::new(clients);
    let mut text = std::fs::read_to_string(file).unwrap().replace("\r\n", "\n");
    if style == Style::Values {
        text = format!("control resultmode valuewise\n\n{text}");
    }
    // Strip comments after conditions, which the parser does not accept.
    let condition = |line: &str| match line.split_once(" #") {
        Some((condition, _)) if line.starts_with("onlyif") || line.starts_with("skipif") => {
            condition.trim().to_owned()
        }
        _ => line.to_owned(),
    };
    let text = text.lines().map(condition).collect::<Vec<String>>().join("\n");
    let mut counts = Counts::default();
    let mut halts = true;
    for record in sqllogictest::parse::<Kind>(&text).unwrap() {
        let sql = match &record {
            Record::Condition(Condition::OnlyIf { .. }) => {
                halts = false;
                continue;
            }
            Record::Halt { .. } if halts => break,
            Record::Halt { .. } => {
                halts = true;
                continue;
            }
            Record::Statement { sql, .. } | Record::Query { sql, .. } => sql.clone(),
            Record::Control(_) | Record::HashThreshold { .. } => {
                runner.run_async(record).await.unwrap();
                continue;
            }
            _ => continue,
        };
        halts = true;
        if is_datafusion_specific(&sql) {
            counts.skipped += 1;
            continue;
        }
        let wants_error = matches!(
            &record,
            Record::Statement { expected: StatementExpect::Error(_), .. }
                | Record::Query { expected: QueryExpect::Error(_), .. }
        );
        *kinds.lock() = match &record {
            Record::Query { expected: QueryExpect::Results { types, .. }, .. } => types.clone(),
            _ => Vec::new(),
        };
        let outcome = runner.run_async(record).await;
        match outcome {
            Ok(sqllogictest::RecordOutput::Nothing) => counts.skipped += 1,
            Ok(_) => counts.passed += 1,
            Err(error) => {
                let message = error.to_string();
                // Any error will do, because Kanjo's messages differ from the expected ones.
                if wants_error && message.contains("but got error") {
                    counts.passed += 1;
                } else if message.contains(NO_TABLE) {
                    counts.skipped += 1;
                } else if UNSUPPORTED_CODES.iter().any(|code| message.contains(code)) {
                    counts.refused += 1;
                    writeln!(log, "refused: {}", message.trim()).unwrap();
                } else {
                    counts.failed += 1;
                    writeln!(log, "failed: {}", message.trim()).unwrap();
                }
            }
        }
    }
    counts
}

fn suite_dir() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/sqllogictest")
}

/// Reads the pinned counts, by file.
fn pinned() -> BTreeMap<String, Counts> {
    let text = std::fs::read_to_string(suite_dir().join("expected.txt")).unwrap();
    let lines = text.lines().filter(|line| !line.starts_with('#') && !line.is_empty());
    let lines = lines.map(|line| {
        let words: Vec<&str> = line.split_whitespace().collect();
        let [passed, refused, failed, skipped] =
            [1, 2, 3, 4].map(|at| words[at].parse::<usize>().unwrap());
        (words[0].to_owned(), Counts { passed, refused, failed, skipped })
    });
    lines.collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn datafusion_suite_matches_the_pinned_counts() {
    let expected = pinned();
    assert!(!expected.is_empty());
    let mut found = BTreeMap::new();
    let mut log = String::new();
    for name in expected.keys() {
        writeln!(log, "== {name}").unwrap();
        found.insert(name.clone(), run(&suite_dir().join(name), Style::Rows, &mut log).await);
    }
    if found != expected {
        println!("{log}");
        for (name, Counts { passed, refused, failed, skipped }) in &found {
            println!("{name} {passed} {refused} {failed} {skipped}");
        }
    }
    assert_eq!(
        found, expected,
        "the counts changed: see the output above and sqllogictest/README.md"
    );
}

/// Runs files that are not in the repository: `KANJO_SUITE=DIRECTORY cargo test … -- --ignored`.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "reads files of SQLite's suite from a directory"]
async fn external_sqlite_suite_passes() {
    let directory = std::env::var("KANJO_SUITE").unwrap();
    let mut log = String::new();
    let mut failed = 0;
    let mut files: Vec<PathBuf> =
        std::fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()).collect();
    files.sort();
    for file in files {
        let counts = run(&file, Style::Values, &mut log).await;
        println!("{} {counts:?}", file.display());
        failed += counts.failed;
    }
    println!("{log}");
    assert_eq!(failed, 0);
}
