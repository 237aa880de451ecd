//! Differential tests: Kanjo must give PostgreSQL's answer, or refuse.
//!
//! Each test starts a real PostgreSQL server and a node, and sends the same statements to both.
//! [`cases`] runs hand-written files, [`allow_list`] calls every built-in function, operator and
//! cast, and [`sql_fuzz`] generates statements from a grammar.

mod allow_list;
mod cases;
mod connection;
mod expression;
mod patterns;
mod query;
mod samples;
mod sql_fuzz;

use crate::common::node::Node;
use connection::{Answer, Connection};
use kanjo_testing::postgres::Postgres;

/// The type OIDs of `real`, `double precision` and `numeric`.
const FLOATS: [u32; 2] = [700, 701];
const NUMERIC: u32 = 1700;

/// The two servers.
struct Servers {
    postgres: Postgres,
    node: Node,
}

impl Servers {
    fn start() -> Self {
        Self { postgres: Postgres::start(), node: Node::start() }
    }

    fn connect(&self) -> Pair {
        let mut postgres = Connection::open(self.postgres.port(), "operator", "postgres");
        postgres.ask("SET jit = off; SET synchronous_commit = off").unwrap();
        let port = self.node.server.as_ref().unwrap().address().port();
        Pair { postgres, kanjo: Connection::open(port, "alice", "kanjo") }
    }
}

/// A session on each server.
struct Pair {
    postgres: Connection,
    kanjo: Connection,
}

impl Pair {
    /// Runs a statement that must succeed on both servers.
    fn set_up(&mut self, sql: &str) {
        let outcome = self.run(sql);
        assert!(outcome.want.is_ok() && outcome.got.is_ok(), "{outcome}");
    }

    /// Runs the statements of a case, which ` ;; ` separates, up to the first error.
    fn run(&mut self, case: &str) -> Outcome {
        let run = |connection: &mut Connection| {
            let answers = case.split(" ;; ").map(|sql| connection.ask(sql));
            answers.collect::<Result<Vec<_>, _>>().map(|mut all| all.pop().unwrap())
        };
        Outcome { case: case.to_owned(), want: run(&mut self.postgres), got: run(&mut self.kanjo) }
    }
}

/// What both servers answered to a case.
struct Outcome {
    case: String,
    want: Answer,
    got: Answer,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Verdict {
    /// The same command tag, column names, types and text.
    Same,
    /// The same, except that equal numerics have different scales.
    OtherScale,
    /// The same error code.
    SameError,
    /// Both fail, with different codes.
    OtherError,
    /// Kanjo refuses a feature or a size for which PostgreSQL has an answer.
    Refused,
    /// Kanjo fails for another reason where PostgreSQL has an answer.
    Failed,
    /// Kanjo answers differently, or answers where PostgreSQL fails.
    Wrong,
    /// An internal error or a lost connection.
    Broken,
}

impl Outcome {
    fn verdict(&self) -> Verdict {
        match (&self.want, &self.got) {
            (_, Err(got)) if got.code.starts_with("XX") => Verdict::Broken,
            (Err(want), Err(got)) if want.code == got.code => Verdict::SameError,
            (Err(_), Err(_)) => Verdict::OtherError,
            (Ok(_), Err(got)) if got.code == "0A000" || got.code.starts_with("54") => {
                Verdict::Refused
            }
            (Ok(_), Err(_)) => Verdict::Failed,
            (Err(_), Ok(_)) => Verdict::Wrong,
            (Ok(want), Ok(got)) if (&want.tag, &want.columns) != (&got.tag, &got.columns) => {
                Verdict::Wrong
            }
            (Ok(want), Ok(got)) => {
                let agree = |trims| self.normalize(want, trims) == self.normalize(got, trims);
                match () {
                    () if agree(false) => Verdict::Same,
                    () if agree(true) => Verdict::OtherScale,
                    () => Verdict::Wrong,
                }
            }
        }
    }

    /// Returns the rows, sorted unless the statement orders them. Floats keep 12 significant
    /// digits, because their last bits depend on the C library and on the order of a sum.
    fn normalize(&self, table: &connection::Table, trims_scale: bool) -> Vec<Vec<Option<String>>> {
        let cell = |(text, (_, ty)): (&Option<String>, &(String, u32))| {
            text.as_deref().map(|text| match text.parse::<f64>() {
                Ok(value) if FLOATS.contains(ty) => format!("{value:.11e}"),
                _ if trims_scale && *ty == NUMERIC && text.contains('.') => {
                    text.trim_end_matches('0').trim_end_matches('.').to_owned()
                }
                _ => text.to_owned(),
            })
        };
        let row = |row: &Vec<_>| row.iter().zip(&table.columns).map(cell).collect();
        let mut rows: Vec<_> = table.rows.iter().map(row).collect();
        if !is_ordered(self.case.rsplit(" ;; ").next().unwrap()) {
            rows.sort();
        }
        rows
    }
}

/// Returns whether a statement has `ORDER BY` outside parentheses and strings.
fn is_ordered(sql: &str) -> bool {
    let (mut depth, mut is_quoted) = (0, false);
    let outer = sql.chars().filter(|character| {
        match character {
            '\'' => is_quoted = !is_quoted,
            '(' if !is_quoted => depth += 1,
            ')' if !is_quoted => depth -= 1,
            _ => {}
        }
        depth == 0 && !is_quoted
    });
    outer.collect::<String>().to_uppercase().contains("ORDER BY")
}

impl std::fmt::Display for Outcome {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let show = |answer: &Answer, other: &Answer| match (answer, other) {
            (Err(error), _) => format!("{} {}", error.code, error.message),
            (Ok(table), Ok(other)) if table.columns != other.columns => {
                format!("{:?}", table.columns)
            }
            (Ok(table), _) => {
                // Rows that both have would hide the difference.
                let is_shared =
                    |row: &&Vec<_>| other.as_ref().is_ok_and(|it| it.rows.contains(row));
                let is_permuted = table.rows.iter().all(|row| is_shared(&row));
                let rows = table.rows.iter().filter(|row| is_permuted || !is_shared(row));
                let text = |row: &Vec<Option<String>>| {
                    row.iter()
                        .map(|it| it.as_deref().unwrap_or("NULL"))
                        .collect::<Vec<_>>()
                        .join("|")
                };
                format!("{}: {}", table.tag, rows.map(text).collect::<Vec<_>>().join("; "))
            }
        };
        let (want, got) = (show(&self.want, &self.got), show(&self.got, &self.want));
        write!(
            out,
            "{:?} {}\n    PostgreSQL: {want:.400}\n    Kanjo:      {got:.400}",
            self.verdict(),
            self.case
        )
    }
}

#[test]
fn a_difference_in_a_value_a_type_or_the_order_is_noticed() {
    let table = |ty, values: [&str; 2]| connection::Table {
        tag: "SELECT 2".to_owned(),
        columns: vec![("x".to_owned(), ty)],
        rows: values.map(|value| vec![Some(value.to_owned())]).into(),
    };
    let verdict = |case: &str, got| {
        Outcome { case: case.to_owned(), want: Ok(table(NUMERIC, ["1.50", "2"])), got: Ok(got) }
            .verdict()
    };
    assert_eq!(verdict("SELECT (x ORDER BY 1)", table(NUMERIC, ["2", "1.50"])), Verdict::Same);
    assert_eq!(verdict("SELECT x ORDER BY 1", table(NUMERIC, ["2", "1.50"])), Verdict::Wrong);
    assert_eq!(verdict("SELECT x", table(NUMERIC, ["1.5", "2"])), Verdict::OtherScale);
    assert_eq!(verdict("SELECT x", table(NUMERIC, ["1.51", "2"])), Verdict::Wrong);
    assert_eq!(verdict("SELECT x", table(25, ["1.50", "2"])), Verdict::Wrong);
}
