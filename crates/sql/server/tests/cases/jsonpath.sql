-- The subset of jsonpath. The allow-list test also calls each function.
! CREATE TABLE jp_d (id int, j jsonb); INSERT INTO jp_d VALUES (1, '{"a": [{"b": 1}, {"b": 2.50, "c": "xy"}, [{"b": 3}], null], "d": {"e": true}}'), (2, '[1, [2, 3], "a"]'), (3, '7'), (4, '[]'), (5, 'null');
SELECT jsonb_path_query_first('{"a": {"b": 1}}', '$.a.b');
SELECT jsonb_path_query_first(j, '$.a[1].c') #>> '{}', jsonb_path_query_first(j, '$.a[0].b')::int FROM jp_d;
-- # the normal form
SELECT p::jsonpath FROM unnest(ARRAY['$', ' LAX $ . a [ * ] .* ', 'strict $."a\"\u00e9".size.last[0, 1 to last,last-1, -2].SIZE()', '$x.円', '$"a b".type()', '"s"', '-1.50e1', 'null']) p;
SELECT p::jsonpath FROM unnest(ARRAY['$.a <> 1', '$ ? (@.a == 1 && @.b > 2 && @.c <= null || !(@ starts with "a") && (@ == true || exists(@.x)))', '(($ >= $x)) is unknown', '!exists($.a)']) p;
-- # accessors
SELECT id, p, jsonb_path_query_array(j, p::jsonpath) FROM jp_d, unnest(ARRAY['$.a.b', '$.a[*].b', '$.*', '$.a.*', '$[*]', '$[*][*]', '$[0]', '$[last,0]', '$[-1 to 1]', '$[2 to 1]', '$.a[last - 2].c', '$.size()', '$[*].type()']) p;
SELECT id, p, jsonb_path_query_array(j, p::jsonpath, silent => true), j @? p::jsonpath FROM jp_d, unnest(ARRAY['strict $.a.b', 'strict $.a[*].b', 'strict $.*', 'strict $[*]', 'strict $[0,5]', 'strict $.size()']) p;
SELECT jsonb_path_query('{}', 'strict $.a');
SELECT jsonb_path_query('1', 'strict $[0]');
SELECT jsonb_path_query('[]', 'strict $[last]');
SELECT jsonb_path_query('[]', 'strict $.*');
SELECT jsonb_path_exists('[{"a": 1}, 2]', 'strict $[*].a');
-- # predicates
SELECT id, p, jsonb_path_query_array(j, p::jsonpath) FROM jp_d, unnest(ARRAY['$.a ? (@.b > 1).b', '$ ? (@ != null)', '$[*] ? ((@ > 1) is unknown)', '$.a[*] ? (@.c starts with "x" || !(exists(@.b)))', 'strict $ ? (@[*] > 0)', '$ == $']) p;
SELECT id, p, j @@ p::jsonpath FROM jp_d, unnest(ARRAY['$.d.e', '$[*] > 2', 'strict $[*] > 0', '$ < null', '$ == 7 && $ > "a"', '$ == 7 || $ > "a"', '$']) p;
SELECT jsonb_path_query('[1, 2, 3]', '$[*] ? (@ >= $min)', '{"min": 2}');
SELECT jsonb_path_query('1', '$x', '{}', true);
SELECT jsonb_path_query('1', '$', '[]');
SELECT jsonb_path_match('1', '$');
SELECT ''::jsonpath;
SELECT '$'::jsonpath = '$';
-- # the rest is refused
SELECT jsonb_path_query('1', '$ + 1'); -- refused
SELECT jsonb_path_query('1', '$.**'); -- refused
SELECT jsonb_path_query('1', '$.floor()'); -- refused
SELECT jsonb_path_query('1', '$ ? (@ like_regex "a")'); -- refused
SELECT jsonb_path_query('[1]', '$[0.5]'); -- refused
