//! The bounds on the size of statements, and the round trip of stored expressions. What statements
//! mean is tested against PostgreSQL, in the server's `tests/cases`.

use super::*;
use crate::catalog::{Column, ColumnDefault, QualifiedName, Relation, View};
use crate::syntax::{parse_expression, parse_statement};
use kanjo_sql_types::FixedEnvironment;
use kanjo_sql_types::function::Function;

/// Has no tables. The view `vN` reads `v(N-1)`, and the view `cycle` itself.
struct Views;

impl Catalog for Views {
    fn relation(
        &self,
        name: &QualifiedName,
        _: Option<&Datum>,
        _: &dyn Environment,
    ) -> Result<Relation> {
        let (oid, query) = match name.name.trim_start_matches('v').parse::<u32>() {
            Ok(0) => (0, "SELECT 1".to_owned()),
            Ok(number) => (number, format!("TABLE v{}", number - 1)),
            Err(_) => (u32::MAX, "TABLE cycle".to_owned()),
        };
        Ok(Relation::View(View {
            oid,
            query,
            columns: Vec::new(),
            is_barrier: false,
            catalog: views(),
        }))
    }

    fn functions(&self, _: &QualifiedName) -> &'static [Function] {
        &[]
    }
}

fn views() -> Arc<dyn Catalog> {
    Arc::new(Views)
}

/// Binds a statement on the stack that the server provides, and returns the number of its
/// expressions or the SQLSTATE.
fn size_of(text: String) -> Result<usize, String> {
    let bind = move || {
        let bound = statement(&parse_statement(&text)?, &[], &views(), &FixedEnvironment)?;
        let mut count = 0;
        bound.query.root.walk_expressions(&mut |_| count += 1);
        Ok(count)
    };
    let thread = std::thread::Builder::new().stack_size(64 << 20).spawn(bind).unwrap();
    thread.join().unwrap().map_err(|error: SqlError| error.code.to_string())
}

/// Templates of expressions that nest in the place of `@`.
const NESTINGS: &[&str] = &[
    "(@)",
    "coalesce(@, 1)",
    "nullif(@, 1)",
    "abs(@)",
    "(@ BETWEEN SYMMETRIC 1 AND 2)::int",
    "CASE @ WHEN 1 THEN 1 WHEN 2 THEN 2 END",
    "(@ IN (1, x, x))::int",
    "((@, 1) < (1, 2))::int",
    "((@, 1) IN ((1, 2), (3, 4)))::int",
    "(SELECT @)",
    "(SELECT count(DISTINCT @ + x)::int FROM (SELECT 1 AS x) s)",
    "(SELECT @ GROUP BY 1 ORDER BY 1)",
    "(SELECT rank() OVER w + rank() OVER w WINDOW w AS (ORDER BY @))::int",
    "(WITH t AS (SELECT @ AS y) SELECT a.y FROM t a, t b)",
];

fn nested(template: &str, depth: usize) -> String {
    let (before, after) = template.split_once('@').unwrap();
    format!("SELECT {}x{} FROM (SELECT 1 AS x) s", before.repeat(depth), after.repeat(depth))
}

#[test]
fn nesting_grows_the_tree_linearly() {
    for template in NESTINGS {
        let size = size_of(nested(template, 40));
        assert!(size.as_ref().is_ok_and(|size| *size < 40 * 30), "{template}: {size:?}");
    }
}

#[test]
fn no_depth_overflows_the_stack() {
    for template in NESTINGS {
        for depth in [95, 130, 195, 395] {
            let size = size_of(nested(template, depth));
            assert!(size.is_ok() || size == Err("54001".into()), "{template}: {size:?}");
        }
        assert_eq!(size_of(nested(template, 1_000)), Err("54001".into()), "{template}");
    }
    let chains = [
        ("SELECT 1", " + 1"),
        ("SELECT 1", "::int"),
        ("SELECT 1", " IS NULL"),
        ("SELECT 1", " EXCEPT SELECT 1"),
        ("SELECT FROM (SELECT) s", " CROSS JOIN (SELECT) s#"),
        ("SELECT FROM (SELECT) s", ", (SELECT) s#"),
    ];
    for (first, link) in chains {
        let chain = |length| {
            (0..length).fold(first.to_owned(), |text, index: u32| {
                text + &link.replace('#', &index.to_string())
            })
        };
        assert!(size_of(chain(900)).is_ok(), "{link}");
        assert_eq!(size_of(chain(5_000)), Err("54001".into()), "{link}");
    }
}

#[test]
fn long_flat_statements_are_accepted() {
    for (first, item, last) in [
        ("VALUES (1, 'a')", ", (1, 'a')", ""),
        ("SELECT 1 IN (1", ", 1", ")"),
        ("SELECT (1, 2) IN ((1, 2)", ", (1, 2)", ")"),
        ("SELECT true", " OR 1 = 1 AND true", ""),
        ("SELECT 1", " UNION ALL SELECT 1", ""),
        ("SELECT CASE", " WHEN true THEN 1", " END"),
    ] {
        assert!(size_of(format!("{first}{}{last}", item.repeat(3_000))).is_ok(), "{item}");
    }
}

#[test]
fn views_cannot_nest_without_bound() {
    assert!(size_of("TABLE v60".into()).is_ok());
    assert_eq!(size_of("TABLE v70".into()), Err("54001".into()));
    assert_eq!(size_of("TABLE cycle".into()), Err("42P17".into()));
}

#[test]
fn errors_point_at_the_character() {
    for (text, position) in [
        ("SELECT 'é', nothing", 13),
        ("SELECT 'é' + 1", 8),
        ("SELECT 1 +", 11),
        ("SELECT 1 + true", 10),
    ] {
        let bound = parse_statement(text)
            .and_then(|parsed| statement(&parsed, &[], &views(), &FixedEnvironment));
        assert_eq!(bound.err().unwrap().position, Some(position), "{text}");
    }
}

#[test]
fn a_string_continues_on_the_next_line() {
    assert_eq!(parse_expression("E'a' -- comment\n 'b\\n'"), parse_expression("'ab\n'"));
}

#[test]
fn printed_expressions_bind_to_the_same_tree() {
    let column = |name: &str, ty| Column {
        name: name.into(),
        ty,
        modifier: Modifier::None,
        not_null: false,
        default: ColumnDefault::Null,
        suffix: None,
    };
    let columns =
        vec![column("a", Type::INT4), column("select", Type::VARCHAR), column("n", Type::NUMERIC)];
    let schema = TableSchema { columns, visible: vec![0, 1, 2], ..TableSchema::default() };
    let bind = |text: &str| {
        expression(
            &parse_expression(text).unwrap(),
            Some(&schema),
            None,
            &views(),
            &FixedEnvironment,
        )
        .unwrap()
    };
    let mut state = State::default();
    let binder = Binder::new(&mut state, views(), &FixedEnvironment);
    for text in [
        "a - (a - -1) * (2 / (a * 3)) ^ 2 - -a",
        "(-a)::text || 'it''s' || N'x '",
        "NOT (a > 0 OR n < -1.50) AND (a IS NULL) = (n IS NOT DISTINCT FROM 1e3)",
        "\"select\" IN ('a', 'b') AND a NOT BETWEEN 1 AND 3000000000",
        "CASE a WHEN 1 THEN coalesce(n, 0)::numeric(4,1) END",
        "current_date > localtimestamp(2) - interval '1' day AND current_timestamp::date < now()",
        "(ARRAY[a, nullif(a, 1)])[1] = ANY ('{1}'::int[] || ARRAY[]::int[])",
        "position('a' IN (\"select\" COLLATE \"C\")) + extract(day FROM date '2026-01-01')",
        "'abc'::varchar(2) LIKE 'a!%' ESCAPE '!'",
    ] {
        for is_pretty in [false, true] {
            let printed = bind(text).to_sql(Some(&schema), is_pretty, &FixedEnvironment).unwrap();
            assert!(binder.is_same(&bind(text), &bind(&printed)), "{text} became {printed}");
        }
    }
}
