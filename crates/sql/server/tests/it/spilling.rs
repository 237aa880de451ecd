//! Sorts and windows that exceed the session's memory give the same rows through temporary files.

use crate::common::node::Node;
use crate::common::test_server;
use crate::common::text::{all, code, lines, one};
use kanjo_sql_server::Limits;

/// Rows with a value of every kind, with ties and NULLs.
const ROWS: &str = "(SELECT n, n * 7919 % 101 AS k, nullif(n % 3, 0) AS p, n % 2 = 0 AS b,
    (n / 7.0)::numeric(20, 3) - 50 AS d, ARRAY['NaN', '-0', '1.5']::float8[] AS floats,
    repeat('é', n % 200) AS t, n::text::char(7) AS c, convert_to(n::text, 'UTF8') AS bytes, md5(n::text)::uuid AS u,
    date '2000-01-01' - n AS day, time '10:00' + n * interval '1 s' AS clock,
    to_timestamp(n) AS at, make_interval(0, -n, 0, -n, n) AS span,
    jsonb_build_object('a', ARRAY[n, NULL], 'b', 1.50) AS j, ROW(n, ARRAY['x', NULL]) AS r
    FROM generate_series(1, 3000) n) source";

fn limits(directory: Option<&tempfile::TempDir>, temporary_bytes_max: u64) -> Limits {
    let temporary_directory = directory.map(|it| it.path().to_owned());
    let limits = Limits { temporary_directory, temporary_bytes_max, ..Limits::default() };
    Limits { statement_memory_bytes_max: 1 << 20, ..limits }
}

#[tokio::test(flavor = "multi_thread")]
async fn sorts_and_windows_spill_and_give_the_same_rows() {
    let directory = tempfile::tempdir().unwrap();
    let servers = [Limits::default(), limits(Some(&directory), 1 << 30), limits(None, 1 << 30)]
        .map(test_server);
    let [roomy, spilling, cramped] = &servers;
    let (roomy, spilling, cramped) =
        (roomy.connect().await, spilling.connect().await, cramped.connect().await);
    for query in [
        format!("SELECT * FROM {ROWS} ORDER BY k DESC, p NULLS FIRST"),
        format!("SELECT * FROM {ROWS} ORDER BY k LIMIT 1500 OFFSET 10"),
        format!(
            "SELECT *, sum(d) OVER w, rank() OVER w, lag(t, 700) OVER w, first_value(j) OVER w,
                count(*) OVER (w ROWS BETWEEN CURRENT ROW AND UNBOUNDED FOLLOWING)
            FROM {ROWS} WINDOW w AS (PARTITION BY p ORDER BY k)"
        ),
        format!(
            "SELECT *, max(t) OVER (ORDER BY at RANGE BETWEEN '3 s' PRECEDING AND '1 s' FOLLOWING)
            FROM {ROWS}"
        ),
    ] {
        assert_eq!(code(&cramped, &query).await, "53200", "{query}");
        assert!(all(&roomy, &query).await == all(&spilling, &query).await, "{query}");
    }
    assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn enums_keep_their_labels_and_their_order_in_a_file() {
    let directory = tempfile::tempdir().unwrap();
    let node = Node::with(limits(Some(&directory), 1 << 30));
    let client = node.connect("alice").await;
    client.batch_execute("CREATE TYPE size AS ENUM ('small', 'large')").await.unwrap();
    client.batch_execute("ALTER TYPE size ADD VALUE 'é' BEFORE 'small'").await.unwrap();
    // The padding alone exceeds the session's memory.
    let query = "SELECT n, size, sizes, max(size) OVER (ORDER BY size), length(min(pad) OVER ())
        FROM (SELECT n, size, ARRAY[size, NULL] AS sizes, repeat('x', 2000) || n % 2 AS pad
            FROM generate_series(0, 899) n, unnest(enum_range(NULL::size)) size) source
        ORDER BY sizes DESC, n, pad";
    let rows = |size| (0..900).map(move |n| format!("{n}|{size}|{{{size},NULL}}|{size}|2001"));
    let expected: Vec<_> = ["large", "small", "é"].into_iter().flat_map(rows).collect();
    assert!(lines(&client, query).await == expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn temporary_files_have_a_limit_and_return_their_space() {
    let directory = tempfile::tempdir().unwrap();
    let server = test_server(limits(Some(&directory), 4 << 20));
    let client = server.connect().await;
    let running = |rows: u32| {
        format!(
            "SELECT max(s) FROM (SELECT sum(n) OVER (ORDER BY -n) s FROM generate_series(1, {rows}) n) t"
        )
    };
    for _ in 0..3 {
        assert_eq!(code(&client, &running(1_000_000_000)).await, "53400");
        assert_eq!(one(&client, &running(20_000)).await, "200010000");
    }
}
