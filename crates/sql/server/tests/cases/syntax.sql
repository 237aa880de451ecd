-- Tokens, precedence and the forms of the grammar.
! DROP TABLE IF EXISTS sy_t;
! CREATE TABLE sy_t (id int PRIMARY KEY, value int, name text, "Mixed Case" text, at date, year int);
! INSERT INTO sy_t VALUES (1, -1, 'a', 'A', '2026-01-31', 2026), (2, NULL, 'b', NULL, NULL, 2025), (3, 5, NULL, 'C', '2024-02-29', 2024);
-- # precedence
SELECT -2 ^ 2, 2 ^ 3 ^ 2, 2 ^ -1, -(2) ^ 2, - - 2, 2 * 3 ^ 2, 7 - 2 - 1, 12 / 2 * 3, 7 % 4 * 2;
SELECT 'a' || 1 + 2, 1 + 2 || 'a', 1 << 2 + 1, 1 | 2 & 1, ~ 1 + 2, @ -3 + 1, 5 # 3 * 2;
SELECT -2147483648, -(2147483648), 2147483648, -9223372036854775808, 9223372036854775808, -0, - 1.50, +1;
SELECT -2147483648::int;
SELECT -1::text;
SELECT NOT true = false, NOT NULL IS NULL, true OR false AND false, NOT false AND false, true = NOT false;
SELECT 1 = 1 IS TRUE, 1 IS NULL IS NULL, 1 IS NULL = false, 1 < 2 IS NOT FALSE, NULL IS UNKNOWN, 1 + NULL ISNULL, 1 NOTNULL;
SELECT 1 IS DISTINCT FROM 2 AND false, NOT 1 IS NOT DISTINCT FROM 1 OR true, true IS DISTINCT FROM 1 = 2;
SELECT 1 = 1 = true;
SELECT 1 < 2 < 3;
SELECT 'a' LIKE 'a' LIKE 'a';
SELECT 1 IS DISTINCT FROM 2 IS NULL;
SELECT 2 BETWEEN 1 AND 3 AND false, 2 BETWEEN 1 + 1 AND 1 + 2 = true, true = 2 BETWEEN 1 AND 3, 2 NOT BETWEEN SYMMETRIC 3 AND 1;
SELECT 'ab' LIKE 'a' || '%', 'ab' LIKE 'a%' = true, true = 'ab' NOT ILIKE 'A_', 'a%' LIKE 'a' || '!%' ESCAPE '!', 'ab' NOT SIMILAR TO 'a|b';
SELECT 1 IN (1) IN (true), 1 + 1 IN (2), true = 1 IN (1), 1 IN (1)::int, 1 = ANY (ARRAY[1]) = true, 'a' LIKE ANY (ARRAY['b', '_']);
SELECT timestamp '2026-01-01' + interval '1 day' AT TIME ZONE 'UTC';
SELECT timestamp '2026-01-01' AT TIME ZONE 'Asia/Tokyo' + interval '1 day', '2026-01-01'::timestamp AT TIME ZONE 'UTC' AT TIME ZONE 'Asia/Tokyo';
SELECT 'a' COLLATE "C" < 'B', 'a' || 'b' COLLATE pg_catalog."default";
SELECT 1 OPERATOR(pg_catalog.+) 2 * 3, 2 OPERATOR(*) 3 + 1, 'a' OPERATOR(pg_catalog.~) '^a', OPERATOR(pg_catalog.-) 1;
-- # tokens
SELECT id FROM sy_t WHERE value>-1 OR value<=-5 OR value=+-2 ORDER BY id;
SELECT 2*-3, 2+-+-3, 2<>-2, 2!=2, 2/*x*/+/* a /* nested */ b */3, 1-- comment
SELECT 1., .5, 1.e2, 1E+2, 1.5e-2, 007;
SELECT 1abc;
SELECT 1e+;
SELECT E'a\nb\x41\101\u00e9\U0001F600\ud83d\ude00\q\'''', e'\\', E'\xc3\xa9', E'\xg';
SELECT E'\xff';
SELECT E'\u12';
SELECT E'\0';
SELECT U&'d\0061t\+000061\\', U&'d!0061t' UESCAPE '!', 1 AS U&"\0061b";
SELECT U&'\12';
SELECT $$a'b$$, $x$a$$b$x$, $$$$, 1 AS a$b;
SELECT N'abc  ', N'abc  '::varchar || '|';
SELECT 'a' 'b';
SELECT 'unterminated;
SELECT 1 AS "";
SELECT 1 /* open;
SELECT 1 AS ÉA, 2 AS "a""b", 3 AS aaaaaaaaaabbbbbbbbbbccccccccccddddddddddeeeeeeeeeeffffffffffgggggggggg;
SELECT B'101'; -- refused
SELECT `id` FROM sy_t;
-- # names
SELECT value, name, at, year, "Mixed Case", sy_t.id, public.sy_t.id FROM public.sy_t ORDER BY 6;
SELECT 1 value, 2 name, 3 AS from, 4 "x y", 5 desc, 6 AS year, 7 left;
SELECT 1 year;
SELECT t.order FROM (SELECT 1 AS order) t;
SELECT order FROM sy_t;
SELECT time, timestamp, interval, position, row, "values", double, char FROM (VALUES (1, 2, 3, 4, 5, 6, 7, 8)) v(time, timestamp, interval, position, row, values, double, char);
SELECT left('abc', 1), right('abc', 1), pg_catalog.lower('A'), "upper"('a');
-- # types and literals
SELECT int '1', bigint '2', double precision '1.5', numeric(4, 1) '1.25', char 'abc', character varying(2) 'abc', bool 't', pg_catalog.int2 '3', text 'x';
SELECT timestamp(1) with time zone '2026-01-01 00:00:00.55+00', time without time zone '10:00', timestamptz(0) '2026-01-01 00:00:00.5+00';
SELECT 'abc'::char, 'abc'::bpchar, 'abc'::"char", 1::float(24), 1::float(25), 1::dec(3, 1), 'abc'::national character varying(2), '{1}'::int ARRAY, '{1}'::int[3], '{1}'::_int4;
SELECT interval '3' day, interval '1-2' year to month, interval '1 02:03:04' day to minute, interval '1.2345' second(2), interval(1) '1.26 s', '90'::interval minute;
SELECT 1::information_schema.cardinal_number + 1;
SELECT 1::no_such_type;
SELECT 1::int(3);
SELECT '1'::money; -- refused
SELECT current_time; -- refused
-- # special forms
SELECT substring('abcdef' FROM 2), substring('abcdef' FOR 2), substring('abcdef' FOR 2 FROM 3), substring('abcdef', 2, 2), substring('abcdef' FROM 'c.'), substring('abc' SIMILAR 'a#"b#"c' ESCAPE '#');
SELECT trim(' a '), trim(LEADING FROM ' a '), trim(TRAILING 'x' FROM 'xax'), trim('x' FROM 'xax'), trim(BOTH FROM 'xax', 'x'), trim('xax', 'x');
SELECT position('b' || 'c' IN 'abc'), overlay('abcdef' PLACING 'X' FROM 2 FOR 3), overlay('abc' PLACING 'X' FROM 2), extract('year' FROM date '2026-01-01'), extract(DAY FROM date '2026-01-05');
SELECT ROW(date '2026-01-01', interval '1 day') OVERLAPS ROW(date '2026-01-01', date '2026-01-03');
SELECT current_date - current_date, current_timestamp(0) = now()::timestamptz(0), localtimestamp = now()::timestamp, localtime(2) = now()::time(2), user = current_role, current_schema = current_schema();
SELECT current_date, current_timestamp(2), localtimestamp, localtime, current_user, session_user, user, current_catalog, current_schema WHERE false;
SELECT make_interval(days => 2, hours := 3), make_interval(1, weeks => 1);
SELECT make_interval(days => 2, 3);
SELECT make_interval(days => 2, days => 3);
-- # queries
SELECT FROM sy_t;
SELECT count(*) FROM (SELECT) s;
TABLE sy_t ORDER BY id;
SELECT ALL id FROM ONLY sy_t ORDER BY id USING >;
((SELECT 1) UNION (SELECT 2)) ORDER BY 1 DESC LIMIT 1;
SELECT ((SELECT 1) + 1), ((SELECT 1) UNION (SELECT 1)), (((SELECT 2))), 1 IN ((SELECT 1) UNION SELECT 2), 1 IN ((SELECT 1), 2), 2 IN ((SELECT id FROM sy_t)), EXISTS ((SELECT 1));
SELECT * FROM ((SELECT 1) UNION ALL (SELECT 2)) a, ((SELECT 3) b CROSS JOIN (SELECT 4) c), (((SELECT 5))) d ORDER BY 1;
SELECT count(*) FROM sy_t a JOIN sy_t b JOIN sy_t c ON b.id = c.id ON a.id < b.id;
SELECT 1 UNION SELECT 2 INTERSECT SELECT 3 ORDER BY 1;
SELECT 1 UNION SELECT 2 EXCEPT SELECT 1 UNION ALL SELECT 2;
(SELECT id FROM sy_t ORDER BY id DESC) LIMIT 1;
(SELECT id FROM sy_t ORDER BY id) ORDER BY id;
SELECT id FROM sy_t ORDER BY id OFFSET 1 LIMIT 1;
SELECT id FROM sy_t ORDER BY id OFFSET 1 ROW FETCH NEXT ROW ONLY;
SELECT id FROM sy_t ORDER BY id LIMIT 1 LIMIT 2;
SELECT id FROM sy_t LIMIT 1, 2;
SELECT id FROM sy_t FETCH FIRST 1 ROW WITH TIES;
SELECT id FROM sy_t ORDER BY id FOR NO KEY UPDATE OF sy_t NOWAIT LIMIT 1;
SELECT id FROM sy_t ORDER BY id LIMIT 1 FOR KEY SHARE;
SELECT * FROM (SELECT 1);
SELECT * FROM (sy_t);
SELECT TOP 1 id FROM sy_t;
SELECT id, FROM sy_t;
SELECT id FROM sy_t QUALIFY row_number() OVER () = 1;
SELECT id FROM sy_t FOR UPDATE SKIP LOCKED;
SELECT id FROM sy_t TABLESAMPLE SYSTEM (50); -- refused
SELECT ARRAY[[1], [2]]; -- refused
SELECT concat(VARIADIC ARRAY['a']); -- refused
-- # stored expressions
! DROP TABLE IF EXISTS sy_e;
! CREATE TABLE sy_e (a int DEFAULT -1 CONSTRAINT c1 CHECK (a BETWEEN 1 AND 5 OR a IN (7, 8) OR NOT a > 9), b bigint DEFAULT 0 CONSTRAINT c2 CHECK (b * (a + 1) - 2 >= b / 2), n numeric(8,2) DEFAULT 0.00 CONSTRAINT c3 CHECK (n > 0 AND n IS NOT NULL), v varchar(9) DEFAULT 'x' CONSTRAINT c4 CHECK (v IN ('x', 'y') AND length(v) > 0), t text DEFAULT 'a' || 'b' CONSTRAINT c5 CHECK (t LIKE 'a%' AND coalesce(t, '') <> ''), c char(2) DEFAULT 'ab', d date DEFAULT current_date, z timestamptz DEFAULT CURRENT_TIMESTAMP(3), w timestamp DEFAULT now(), f float8 DEFAULT 1.5, o boolean DEFAULT true, j jsonb DEFAULT '{}');
SELECT adnum, pg_get_expr(adbin, adrelid), pg_get_expr(adbin, adrelid, true) FROM pg_attrdef WHERE adrelid = 'sy_e'::regclass ORDER BY 1;
SELECT conname, pg_get_constraintdef(oid), pg_get_constraintdef(oid, true) FROM pg_constraint WHERE conrelid = 'sy_e'::regclass ORDER BY 1;
