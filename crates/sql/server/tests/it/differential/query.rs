//! Generates queries and changes over three small tables with NULLs, ties and indexes.
//!
//! SQL leaves the order of evaluation open, so these expressions cannot fail, and a `LIMIT` or a
//! row-based window always comes with a total order.

use super::samples::Dice;

pub const TABLES: [&str; 3] = ["t0", "t1", "t2"];

/// The name, declaration and values of each column after `id`.
const COLUMNS: [(&str, &str, &str); 6] = [
    ("k", "integer", "1¦2¦3¦0¦5¦-1"),
    ("m", "bigint", "1¦2¦7¦15000¦-1875¦3000000000"),
    ("a", "numeric(12,2)", "1¦33.33¦2.00¦0.05¦-12.5¦100"),
    ("s", "text", "'a'¦'b'¦''¦'ab'¦'É'¦'a long common prefix 1'¦'a long common prefix 2'"),
    ("d", "date", "date '2026-01-31'¦date '2026-02-01'¦date '2026-03-08'¦date '2024-02-29'"),
    (
        "z",
        "timestamptz",
        "timestamptz '2026-01-31 15:00+00'¦timestamptz '2026-02-01 00:00+00'¦timestamptz '2026-03-08 07:00+00'",
    ),
];

/// A family of mutually comparable types, as positions in [`COLUMNS`].
type Kind = &'static [usize];
const NUMBER: Kind = &[0, 0, 1, 2];
const TEXT: Kind = &[3];
const TIME: Kind = &[4, 5];

/// Returns the statements that create and fill the tables.
pub fn tables(dice: &mut Dice) -> Vec<String> {
    let columns = COLUMNS.map(|(name, declaration, _)| format!("{name} {declaration}")).join(", ");
    let mut statements = Vec::new();
    for (table, key) in TABLES.into_iter().zip(["PRIMARY KEY", "NOT NULL UNIQUE", "NOT NULL"]) {
        statements.push(format!(
            "DROP TABLE IF EXISTS {table}; CREATE TABLE {table} (id integer {key}, {columns})"
        ));
        let rows: Vec<String> = (1..=5 + dice.below(6)).map(|id| row(dice, id)).collect();
        statements.push(format!("INSERT INTO {table} VALUES {}", rows.join(", ")));
        let index = |_| format!("CREATE INDEX ON {table} ({})", dice.word("k¦a¦s¦k, a¦d¦z¦s, m"));
        statements.extend((0..2).map(index));
    }
    statements
}

fn row(dice: &mut Dice, id: usize) -> String {
    let values =
        COLUMNS.map(|(.., values)| if dice.one_in(5) { "NULL" } else { dice.word(values) });
    format!("({id}, {})", values.join(", "))
}

/// A generator of one statement. Every relation in it has the columns of the tables.
pub struct Queries<'a> {
    dice: &'a mut Dice,
    /// The aliases that expressions can refer to, outermost first.
    scope: Vec<String>,
    aliases: usize,
}

impl<'a> Queries<'a> {
    pub fn new(dice: &'a mut Dice) -> Self {
        Self { dice, scope: Vec::new(), aliases: 0 }
    }

    fn kind(&mut self) -> Kind {
        self.dice.pick::<Kind>(&[NUMBER, NUMBER, NUMBER, TEXT, TIME])
    }

    /// Returns a column, more often of the innermost relations.
    fn column(&mut self, kind: Kind) -> String {
        let first = if self.dice.one_in(2) { self.scope.len() - 1 } else { 0 };
        let alias = self.dice.pick(&self.scope[first..]);
        let name = if kind == NUMBER && self.dice.one_in(5) {
            "id"
        } else {
            COLUMNS[*self.dice.pick(kind)].0
        };
        format!("{alias}.{name}")
    }

    /// Returns a column of the innermost relation, so that an aggregate of it belongs to this
    /// query.
    fn own_column(&mut self, kind: Kind) -> String {
        format!("{}.{}", self.scope.last().unwrap(), COLUMNS[*self.dice.pick(kind)].0)
    }

    fn constant(&mut self, kind: Kind) -> String {
        let values = COLUMNS[*self.dice.pick(kind)].2;
        if kind == NUMBER && self.dice.one_in(10) {
            "NULL::integer"
        } else {
            self.dice.word(values)
        }
        .to_owned()
    }

    fn value(&mut self, kind: Kind, depth: usize) -> String {
        let Some(below) = depth.checked_sub(1) else {
            return if self.dice.one_in(4) { self.constant(kind) } else { self.column(kind) };
        };
        match self.dice.below(10) {
            0 => format!("coalesce({}, {})", self.value(kind, below), self.constant(kind)),
            1 => format!(
                "CASE WHEN {} THEN {} ELSE {} END",
                self.condition(below),
                self.constant(kind),
                self.value(kind, below)
            ),
            2 => self.nested(below, |it| it.aggregate(kind)),
            3 | 4 if kind == NUMBER => format!(
                "({} {} {})",
                self.value(kind, below),
                self.dice.word("+¦-"),
                self.column(kind)
            ),
            3 if kind == TEXT => format!("({} || {})", self.value(kind, below), self.column(kind)),
            3 if kind == TIME => format!(
                "({} + interval '{}')",
                self.column(kind),
                self.dice.word("1 day¦1 month¦-9 hours")
            ),
            4 if kind == TIME => format!("({} AT TIME ZONE 'Asia/Tokyo')::date", self.column(&[5])),
            _ => self.value(kind, 0),
        }
    }

    fn aggregate(&mut self, kind: Kind) -> String {
        let function =
            self.dice.word(if kind == NUMBER { "sum¦count¦min¦max¦avg" } else { "min¦max" });
        let distinct = if self.dice.one_in(6) { "DISTINCT " } else { "" };
        let call = format!("{function}({distinct}{})", self.own_column(kind));
        if self.dice.one_in(6) {
            format!("{call} FILTER (WHERE {})", self.condition(0))
        } else {
            call
        }
    }

    /// Returns a subquery, which may be correlated. `select` generates its select list.
    fn nested(&mut self, depth: usize, select: impl FnOnce(&mut Self) -> String) -> String {
        let outer = self.scope.len();
        let from = self.relation(depth);
        let (list, condition) = (select(self), self.condition(depth));
        self.scope.truncate(outer);
        format!("(SELECT {list} FROM {from} WHERE {condition})")
    }

    fn condition(&mut self, depth: usize) -> String {
        let (kind, below) = (self.kind(), depth.saturating_sub(1));
        let (not, compare) = (self.dice.word("¦NOT "), self.dice.word("=¦=¦<¦>=¦<>¦<=¦>"));
        let left = self.value(kind, below);
        match self.dice.below(if depth == 0 { 8 } else { 15 }) {
            0 => format!("{left} IS {not}NULL"),
            1 => format!("{left} {not}IN ({}, {})", self.constant(kind), self.value(kind, 0)),
            2 => format!("{left} {not}BETWEEN {} AND {}", self.constant(kind), self.constant(kind)),
            3 => format!("{left} IS {not}DISTINCT FROM {}", self.value(kind, 0)),
            4 => format!("{left} {compare} {}", self.constant(kind)),
            5..=7 => format!("{left} {compare} {}", self.column(kind)),
            8..=10 => format!(
                "{not}({} {} {})",
                self.condition(below),
                self.dice.word("AND¦OR"),
                self.condition(below)
            ),
            11 => format!("{not}EXISTS {}", self.nested(below, |_| "1".to_owned())),
            12 => format!("{left} {not}IN {}", self.nested(below, |it| it.value(kind, 0))),
            13 => format!(
                "{left} {compare} {} {}",
                self.dice.word("ANY¦ALL"),
                self.nested(below, |it| it.value(kind, 0))
            ),
            _ => {
                let second = self.column(TEXT);
                let query =
                    self.nested(below, |it| format!("{}, {}", it.value(kind, 0), it.column(TEXT)));
                format!("({left}, {second}) {not}IN {query}")
            }
        }
    }

    /// Returns a table or a subquery in `FROM`, and brings it into scope.
    fn relation(&mut self, depth: usize) -> String {
        let table = self.dice.pick(&TABLES);
        let body = match self.dice.below(if depth == 0 { 1 } else { 12 }) {
            7 => format!("(SELECT DISTINCT ON (k) * FROM {table} ORDER BY k, a DESC, id)"),
            8 => format!(
                "(SELECT * FROM {table} ORDER BY {}, id LIMIT 4 OFFSET 1)",
                self.dice.word("k¦a DESC¦s NULLS FIRST¦z")
            ),
            9 => {
                let operator = self.dice.word("UNION ALL¦UNION¦EXCEPT¦INTERSECT ALL¦EXCEPT ALL");
                let list = "id % 2 AS id, k, 0 AS m, a, s, d, z";
                format!(
                    "(SELECT {list} FROM {table} {operator} SELECT {list} FROM {})",
                    self.dice.pick(&TABLES)
                )
            }
            10 => format!(
                "(SELECT count(*) id, k, sum(m) m, sum(a) a, max(s) s, min(d) d, max(z) z FROM {table} GROUP BY k)"
            ),
            11 => format!(
                "(SELECT id, 1 AS k, rank() OVER (ORDER BY k) m, coalesce(a, 0) a, s, d, z FROM {table})"
            ),
            _ => (*table).to_owned(),
        };
        self.bring_into_scope(&body)
    }

    fn bring_into_scope(&mut self, body: &str) -> String {
        self.aliases += 1;
        self.scope.push(format!("r{}", self.aliases));
        format!("{body} AS r{}", self.aliases)
    }

    fn joins(&mut self, depth: usize) -> String {
        let mut from = self.relation(depth);
        for _ in 0..self.dice.below(3) {
            let (join, kind) = (self.dice.word("JOIN¦LEFT JOIN¦RIGHT JOIN¦FULL JOIN"), self.kind());
            if self.dice.one_in(8) {
                let lateral = self.nested(0, |it| format!("{}.*", it.scope.last().unwrap()));
                from += &format!(
                    " {} LATERAL {} ON true",
                    self.dice.word("JOIN¦LEFT JOIN"),
                    self.bring_into_scope(&lateral)
                );
                continue;
            }
            let (left, right) = (self.column(kind), self.relation(depth));
            let more = if self.dice.one_in(3) {
                format!(" AND {}", self.condition(depth.min(1)))
            } else {
                String::new()
            };
            let compare = if join == "FULL JOIN" { "=" } else { self.dice.word("=¦=¦=¦<") };
            from += &format!(" {join} {right} ON {left} {compare} {}{more}", self.own_column(kind));
        }
        from
    }

    fn window(&mut self) -> String {
        let (kind, partition) =
            (self.kind(), self.dice.word("¦PARTITION BY r1.k ¦PARTITION BY r1.s "));
        let (order, value) =
            (self.dice.word("r1.a¦r1.m DESC¦r1.k NULLS FIRST"), self.own_column(kind));
        let frame = self.dice.word(
            "UNBOUNDED PRECEDING¦BETWEEN 1 PRECEDING AND 1 FOLLOWING¦BETWEEN CURRENT ROW AND UNBOUNDED FOLLOWING¦\
             BETWEEN 3 PRECEDING AND 1 PRECEDING¦BETWEEN 2 PRECEDING AND CURRENT ROW EXCLUDE TIES¦2 PRECEDING EXCLUDE GROUP",
        );
        let aggregate = self.aggregate(kind).replace("DISTINCT ", "");
        match self.dice.below(6) {
            0 => format!(
                "{}() OVER ({partition}ORDER BY {order})",
                self.dice.word("rank¦dense_rank¦percent_rank¦cume_dist")
            ),
            1 => format!(
                "{}({value}) OVER ({partition}ORDER BY {order}, r1.id)",
                self.dice.word("lag¦lead¦first_value¦last_value")
            ),
            2 => format!("{aggregate} OVER ({partition}ORDER BY {order}, r1.id ROWS {frame})"),
            3 => format!(
                "{aggregate} OVER ({partition}ORDER BY {order} {} {frame})",
                self.dice.word("RANGE¦GROUPS")
            ),
            4 => format!("{aggregate} OVER ({partition}ORDER BY {order})"),
            _ => format!("{aggregate} OVER ({partition})"),
        }
    }

    /// Returns a query with two columns of the given kinds.
    fn select(&mut self, kinds: [Kind; 2], depth: usize) -> String {
        self.scope.clear();
        let (from, condition) = (self.joins(depth), self.condition(depth));
        let rest = if self.dice.one_in(4) {
            format!("FROM {from}")
        } else {
            format!("FROM {from} WHERE {condition}")
        };
        if self.dice.one_in(3) {
            let (key, other, aggregate) =
                (self.column(kinds[0]), self.column(TEXT), self.aggregate(kinds[1]));
            let groups = match self.dice.below(5) {
                0 => format!("ROLLUP ({key}, {other})"),
                1 => format!("GROUPING SETS (({key}), ({other}), ())"),
                2 => format!("{key} HAVING {} > 1", self.aggregate(NUMBER)),
                _ => key.clone(),
            };
            return format!("SELECT {key}, {aggregate} {rest} GROUP BY {groups}");
        }
        let distinct = self.dice.word("¦¦¦DISTINCT ");
        format!(
            "SELECT {distinct}{}, {} {rest}",
            self.value(kinds[0], depth),
            self.value(kinds[1], depth)
        )
    }

    pub fn query(&mut self) -> String {
        let (kinds, depth) = ([self.kind(), self.kind()], self.dice.below(3));
        let query = match self.dice.below(10) {
            0 | 1 => {
                let from = self.relation(0);
                return format!(
                    "SELECT r1.id, {}, {} FROM {from} WHERE {}",
                    self.window(),
                    self.window(),
                    self.condition(1)
                );
            }
            2 => {
                let (join, using) = (
                    self.dice.word("JOIN¦LEFT JOIN¦RIGHT JOIN¦FULL JOIN"),
                    self.dice.word("k¦id¦k, s¦a"),
                );
                return format!(
                    "SELECT * FROM {} {join} {} USING ({using})",
                    self.relation(1),
                    self.relation(1)
                );
            }
            3 => {
                let operator =
                    self.dice.word("UNION¦UNION ALL¦EXCEPT¦INTERSECT¦EXCEPT ALL¦INTERSECT ALL");
                format!("{} {operator} {}", self.select(kinds, depth), self.select(kinds, 0))
            }
            4 => format!(
                "WITH w(x, y) AS ({}) SELECT w.x, v.y FROM w LEFT JOIN w v ON v.x > w.x",
                self.select(kinds, depth)
            ),
            _ => self.select(kinds, depth),
        };
        let order = self.dice.word("¦¦ ORDER BY 1, 2¦ ORDER BY 2 DESC, 1 NULLS FIRST LIMIT 3¦ ORDER BY 1 DESC, 2 DESC OFFSET 2");
        query + order
    }

    /// Returns a change, followed by a query that sees it.
    pub fn change(&mut self) -> String {
        let table = *self.dice.pick(&TABLES);
        let target = self.bring_into_scope(table);
        let change = match self.dice.below(5) {
            0 => format!("DELETE FROM {target} WHERE {}", self.condition(2)),
            1 => format!(
                "DELETE FROM {target} USING {} WHERE {}",
                self.relation(1),
                self.condition(1)
            ),
            2 => format!(
                "INSERT INTO {table} SELECT id + 100, k, a, k / 3.0, s, z, d FROM {target} WHERE {}",
                self.condition(1)
            ),
            3 => {
                let (first, second) = (self.dice.below(8), 8 + self.dice.below(8));
                let rows = format!("{}, {}", row(self.dice, first), row(self.dice, second));
                let action = self.dice.word("NOTHING¦UPDATE SET a = t0.a + excluded.a¦UPDATE SET s = excluded.s WHERE t0.k < excluded.k");
                return format!(
                    "INSERT INTO t0 VALUES {rows} ON CONFLICT (id) DO {action} ;; SELECT * FROM t0"
                );
            }
            _ => {
                let (number, text, time) =
                    (self.value(NUMBER, 1), self.value(TEXT, 1), self.value(TIME, 1));
                format!(
                    "UPDATE {target} SET m = {number} / 2.0, k = r1.a, s = {text}, d = {time} WHERE {}",
                    self.condition(2)
                )
            }
        };
        let check = if self.dice.one_in(2) {
            format!("SELECT * FROM {table}")
        } else {
            Queries::new(self.dice).query()
        };
        format!("{change} ;; {check}")
    }
}
