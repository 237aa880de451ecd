-- Arrays of one dimension.
-- # input and output
SELECT '{ a b , "c,d" , NULL, "NULL", nul\l, "", \ e\ , "q\"\\", é }'::text[], '{}'::int[], ' { } '::int[], '{ 1 , 2 }'::int[], '[0:1]={1,2}'::int[], '[2]={1,2}'::int[];
SELECT ARRAY[timestamp '2026-01-02 03:04'], ARRAY['\x01'::bytea], ARRAY['{"a": 1}'::jsonb], ARRAY[ROW(1, 'a b')], ARRAY[true, NULL], ARRAY['a'::char(2)];
SELECT '{1,}'::int[];
SELECT '{,1}'::int[];
SELECT '{"a"b}'::text[];
SELECT '{a"b"}'::text[];
SELECT '{a}}'::text[];
SELECT '{"a}'::text[];
SELECT '1,2'::int[];
SELECT '{a}'::int[];
SELECT '[1:3]={1,2}'::int[];
SELECT '[2:1]={}'::int[];
SELECT '{{1},{2}}'::int[]; -- refused
SELECT array_agg(ARRAY[n]) FROM generate_series(1, 2) n; -- refused
-- # casts
SELECT ARRAY[1.5, NULL, 2.5]::int[], ARRAY[1, 2]::text[], '{1,2}'::text[]::numeric(3,1)[], '{abc}'::varchar(2)[], '[0:0]={1}'::int[]::bigint[], ARRAY[1]::text, '{1}'::text::int[];
SELECT ARRAY[100000]::smallint[];
-- # comparison
SELECT a FROM (VALUES ('{1,2}'::int[]), ('{}'), ('{1}'), ('{NULL}'), ('{1,NULL}'), ('[0:0]={1}'), ('{2}'), (NULL)) v(a) ORDER BY a;
SELECT ARRAY[1, NULL] = ARRAY[1, NULL], ARRAY[1.5] = ARRAY[1.50], '[0:0]={1}'::int[] = '{1}', ARRAY['a'] < ARRAY['B'];
SELECT ARRAY[1, 2] @> ARRAY[2, 2], ARRAY[1, NULL] @> ARRAY[NULL::int], ARRAY[1] @> '{}', ARRAY[1] <@ ARRAY[1, 2], ARRAY[1, NULL] && ARRAY[NULL, 2], ARRAY[1, 2] && ARRAY[2];
-- # functions
SELECT cardinality(a), array_length(a, 1), array_length(a, 2), array_lower(a, 1), array_upper(a, 1), array_ndims(a), array_dims(a) FROM (VALUES ('{}'::int[]), ('{5,NULL}'), ('[-1:1]={1,2,3}'), (NULL)) v(a);
SELECT a[0], a[2], a[0:1], a[5:9], a[2:1] FROM (VALUES ('{}'::int[]), ('{5,NULL}'), ('[-1:1]={1,2,3}'), (NULL)) v(a);
SELECT a || 9, 9 || a, a || a, a || NULL::int[], '{}' || a, array_append(a, NULL), array_prepend(0.5, a), array_cat(ARRAY[7], a) FROM (VALUES ('{}'::int[]), ('[0:1]={1,2}'), (NULL)) v(a);
SELECT array_position(a, 2), array_position(a, NULL), array_position(a, 2, 2), array_positions(a, 2), array_remove(a, 2), array_remove(a, NULL), array_replace(a, NULL, 0) FROM (VALUES ('{}'::int[]), ('[0:3]={2,NULL,1,2}'), ('[3:3]={2}'), (NULL)) v(a);
SELECT array_position(ARRAY[1], 1, NULL);
SELECT array_to_string(ARRAY[1, NULL, 3], '-'), array_to_string(ARRAY[1, NULL], '-', '*'), array_to_string(ARRAY[true], NULL), array_to_string('{}'::int[], ','), array_to_string(ARRAY[NULL, 'a'], ',', NULL);
SELECT array_fill(7, ARRAY[2]), array_fill(NULL::text, ARRAY[2], ARRAY[0]), array_fill(1, ARRAY[0]), trim_array(ARRAY[1, 2, 3], 2);
SELECT array_fill(1, ARRAY[1000000000]);
SELECT trim_array(ARRAY[1], 2);
SELECT unnest('[0:2]={1,NULL,3}'::int[]), generate_subscripts('[0:2]={1,NULL,3}'::int[], 1), generate_subscripts(ARRAY[1, 2], 1, true);
SELECT * FROM generate_subscripts('{}'::int[], 1);
SELECT array_agg(nullif(n, 2) ORDER BY n DESC), array_agg(DISTINCT n / 2), array_agg(n) FILTER (WHERE false), array_agg(ROW(n, 'a')) FROM generate_series(1, 3) n;
SELECT array_agg(n) OVER (ORDER BY n) FROM generate_series(1, 3) n ORDER BY n;
