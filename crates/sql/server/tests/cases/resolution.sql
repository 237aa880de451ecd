-- Type resolution (chapter 10 of the PostgreSQL manual), and the names and types of result columns.
! DROP TABLE IF EXISTS rs_t;
! CREATE TABLE rs_t (id int PRIMARY KEY, s smallint, b bigint, n numeric(8,2), r real, f float8, v varchar(5), c char(3), t text, d date, ts timestamp, tz timestamptz, j jsonb);
! INSERT INTO rs_t VALUES (1, 2, 3, 4.5, 0.1, 0.25, 'ab', 'ab', 'ab ', '2026-01-31', '2026-01-31 12:00', '2026-01-31 12:00+09', '{"a": [1, 2]}'), (2, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
-- # operators
SELECT s + s, s + id, id + b, b + n, n + r, r + r, r + id, f * n, s / 2, s * 1.0, 2 ^ s, n ^ 2, -s FROM rs_t ORDER BY id;
SELECT id + '1', '1' + n, f * '2', v || 1, 1 || t, c || '|', 'a' || 'b', d || t, NULL || 'a', NULL + 1 FROM rs_t ORDER BY id;
SELECT c = v, c = t, v = t, c = 'ab ', v = 'ab ', r = 0.1, r = '0.1', d < ts, ts < tz, d = '2026-01-31', 'a' = 'a', NULL = NULL FROM rs_t ORDER BY id;
SELECT ts - '2026-01-01', d - '2026-01-01', tz + '1 day', d + 1, d + time '10:00', 2 * interval '1 hour' FROM rs_t ORDER BY id;
SELECT '1' + '2';
SELECT -'1';
SELECT d + '1' FROM rs_t;
SELECT d + b FROM rs_t;
SELECT id = t FROM rs_t;
SELECT 1 || 2;
SELECT id + '1.5' FROM rs_t;
SELECT id LIKE '1' FROM rs_t;
SELECT true + 1;
SELECT j -> 'a', j -> 'a' -> 0, j #>> '{a,1}', j || '{"b": 1}', j - 'a', j['a'], j['a'][1] FROM rs_t ORDER BY id;
SELECT ARRAY[1] || 2, 1.5 || ARRAY[1], ARRAY[1] || '{2}', ARRAY['a'] || 'b'::text, ARRAY[1] = '{1}', ARRAY[1, 2] @> '{1}';
SELECT ARRAY[1] = ARRAY[1::bigint];
SELECT 1 <-> 2; -- refused
-- # functions
SELECT round(id), round(b, 1), round(r), abs(s), abs('-1'), sqrt(4), floor(s), power(id, 2), power(n, 2), length(c), length('a '), upper(c) FROM rs_t ORDER BY id;
SELECT sum(s), sum(id), sum(b), sum(r), avg(s), avg(r), min(v), max(c), min('a'), count('a'), count(NULL) FROM rs_t;
SELECT sum('1');
SELECT round(f, 2) FROM rs_t;
SELECT substr('abc', b) FROM rs_t;
SELECT lower(1);
SELECT date_trunc('month', d), to_char(d, 'YYYY'), date_part('year', d), age(d, d) FROM rs_t ORDER BY id;
SELECT date(ts), text(id), int4(n), int8('5'), float8(n), bool(1), timestamptz(d), "numeric"(id), date('2026-01-01') FROM rs_t ORDER BY id;
SELECT concat(1, 'a', NULL, true), format('%s', NULL), pg_typeof('a'), pg_typeof(NULL), pg_typeof(1.0), json_build_array('a', 1);
SELECT to_json('a');
SELECT array_length('{1}', 1);
SELECT array_append(ARRAY[1], 1.5), array_append(NULL, 'a'), array_position(ARRAY['a'], 'a'), lag(1, 1, 1.5) OVER ();
SELECT make_interval(no_such => 1);
SELECT make_interval(1, years => 1);
SELECT lower(DISTINCT 'a');
SELECT lower('a') OVER ();
SELECT row_number();
SELECT count();
SELECT sum(1) WITHIN GROUP (ORDER BY 1);
SELECT no_such_function(1); -- refused
-- # common types
SELECT CASE WHEN id = 1 THEN s ELSE b END, CASE WHEN id = 1 THEN 0 ELSE n END, CASE id WHEN 1 THEN r ELSE n END, CASE WHEN id = 1 THEN v ELSE t END, CASE WHEN id = 1 THEN c ELSE v END, CASE WHEN id = 1 THEN 'a' END FROM rs_t ORDER BY id;
SELECT coalesce(d, ts), coalesce(ts, tz), coalesce(v, c), coalesce(c, v), coalesce(n, '1.234'), coalesce(NULL, NULL), greatest(s, n, f), least('1', id), nullif(id, 1.0), nullif(v, 'x'), nullif(s, b) FROM rs_t ORDER BY id;
SELECT coalesce(id, t) FROM rs_t;
SELECT coalesce(id, 'x') FROM rs_t;
SELECT coalesce(d, time '10:00') FROM rs_t;
SELECT CASE WHEN 1 THEN 1 END;
SELECT CASE '1' WHEN 1 THEN 1 END;
SELECT ARRAY[1, 2.5, NULL], ARRAY['a', v], ARRAY[s, b], ARRAY[NULL], ARRAY[]::int[], ARRAY['1', 2.5]::int[], ARRAY[v]::char(1)[] FROM rs_t ORDER BY id;
SELECT ARRAY[];
SELECT ARRAY[1, true];
VALUES (1, 'a', NULL), (2.5, NULL, NULL), ('3', 'c', NULL);
VALUES (1), (true);
VALUES (1), (1, 2);
SELECT '1' UNION SELECT 2 ORDER BY 1;
SELECT NULL UNION ALL SELECT d FROM rs_t UNION ALL SELECT tz FROM rs_t ORDER BY 1;
SELECT NULL UNION SELECT NULL UNION SELECT 1;
SELECT 1 UNION SELECT 1.0 UNION ALL SELECT 2.5::real ORDER BY 1;
SELECT x FROM (SELECT '1' AS x) s UNION SELECT 1;
SELECT c FROM rs_t UNION SELECT t FROM rs_t ORDER BY 1;
SELECT '{}'::json UNION SELECT '{}';
SELECT 1, 2 UNION SELECT 1;
SELECT id IN (1.0, '2'), n IN ('4.5', 1), r IN (0.1, 0.2), r IN (0.1), v IN ('ab', 'x'), c IN ('ab ', 'x'), d IN ('2026-01-31', ts), 1 IN (id, s, NULL), '1' IN (1, 2) FROM rs_t ORDER BY id;
SELECT id IN (1, 'x'::text) FROM rs_t;
SELECT id = ANY ('{1}'), n > ALL (ARRAY[1, 2]), v = ANY (ARRAY['ab']), '1' = ANY (ARRAY[1]), id = ANY (NULL) FROM rs_t ORDER BY id;
SELECT 1 = ANY (1);
SELECT 1 + ANY (ARRAY[1]);
-- # casts and storage
SELECT d::int FROM rs_t;
SELECT n::numeric, n::numeric(8,1), 1.25::numeric(3,1)::numeric, v::varchar(1), t::char(2), true::text, '1'::text::int FROM rs_t ORDER BY id;
SELECT id FROM rs_t WHERE id;
SELECT id FROM rs_t WHERE 't' ORDER BY id LIMIT '1' OFFSET 0.6;
SELECT id FROM rs_t LIMIT 'x'::text;
BEGIN ;; INSERT INTO rs_t (id, s, t, v, d) VALUES (3.5, '1', 5, 'abcde  ', timestamp '2026-01-01 23:00'), ('5', 2::bigint, true, 1.5, '2026-01-02') RETURNING id, s, t, v, d;
BEGIN ;; INSERT INTO rs_t (id, d, n, j) SELECT '3', '2026-01-01', NULL, '{}' RETURNING id, d, n, j;
BEGIN ;; INSERT INTO rs_t (id, d) SELECT 3, '2026-01-01' UNION SELECT 4, '2026-01-02';
BEGIN ;; INSERT INTO rs_t (id) VALUES ('3'::text);
BEGIN ;; INSERT INTO rs_t (id, v) SELECT 3, 'abcdef';
BEGIN ;; UPDATE rs_t SET s = true;
-- # parameters
PREPARE p AS SELECT $1 + 1, $2 || 'a', $3, id FROM rs_t WHERE n = $4 AND d < $5 LIMIT $6 ;; EXECUTE p ('1', 2, 'x', '4.5', '2027-01-01', 1);
PREPARE p (bigint) AS SELECT $1, $2::date, coalesce($3, 1.5), $4 = ANY (ARRAY[1]), 1 = ANY ($5) ;; EXECUTE p (1, '2026-01-01', NULL, 1, '{1}');
PREPARE p AS SELECT $2::int;
PREPARE p AS SELECT $1 + $2;
BEGIN ;; PREPARE p AS INSERT INTO rs_t (id, n, v) SELECT $1, $2, $3 RETURNING id, n, v ;; EXECUTE p (7, 1.005, 'x');
-- # column names
SELECT 1, 'a', true, NULL, -id, id::text, (id + 1)::text, 1::int, '1'::numeric(3), 'a'::character varying, date '2026-01-01', interval '1' day, (id), t COLLATE "C", 1::float FROM rs_t WHERE false;
SELECT CASE WHEN true THEN 1 END, CASE WHEN true THEN 1 ELSE id END, (CASE WHEN true THEN 1 END)::text, coalesce(1), nullif(1, 2), greatest(1), ARRAY[1], (ARRAY[1])[1], ROW(1), (1, 2), EXISTS (SELECT), ARRAY(SELECT 1) FROM rs_t WHERE false;
SELECT (SELECT 1), (SELECT id), (SELECT max(id) FROM rs_t), (SELECT * FROM (VALUES (1)) v(x)), (SELECT 1 AS a UNION SELECT 1)::text, trim('a'), extract(day FROM d), tz AT TIME ZONE 'UTC', id IS NULL FROM rs_t WHERE false;
-- # collations
SELECT upper('é' COLLATE "C"), lower('ÉA' COLLATE "POSIX"), upper('é' COLLATE "default"), upper('é' COLLATE "C" || 'é'), upper(x) FROM (SELECT 'é' COLLATE "C" AS x) s;
SELECT 1 COLLATE "C";
SELECT 'é' COLLATE "C" ILIKE 'É'; -- refused
SELECT 'a' COLLATE "en_US"; -- refused
