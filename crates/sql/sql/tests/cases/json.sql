-- json and jsonb.
! DROP TABLE IF EXISTS js_doc;
! CREATE TABLE js_doc (id int PRIMARY KEY, doc jsonb, raw json);
! INSERT INTO js_doc SELECT n, t::jsonb, t::json FROM unnest(ARRAY['{"bb": [1, 2.50 ,{"c":null}], "a":"x\ty", "a" : {"b":1e2}}', ' [1, "a", null, [2], {}] ', '"a"', '1.0', 'null', 'true', '[]', '{}', NULL]) WITH ORDINALITY u(t, n);
-- # input and output
SELECT doc, raw, raw::jsonb, doc::json, jsonb_typeof(doc), json_typeof(raw), jsonb_pretty(doc) FROM js_doc ORDER BY id;
SELECT '"\u00e9\ud83d\ude00\/\u0001\b"'::jsonb, '-0.0'::jsonb, '1.0E-2'::jsonb, '"\ud800"'::json, '"\u0000"'::json;
SELECT '"\u0000"'::jsonb;
SELECT '"\ud800"'::jsonb;
SELECT '["\u0000", 1]'::json -> 1;
SELECT ''::json;
SELECT '01'::json;
SELECT '1.'::jsonb;
SELECT '[1,]'::jsonb;
SELECT '{"a":1,}'::json;
SELECT '{1:1}'::json;
SELECT 'truex'::json;
SELECT E'"a\nb"'::json;
SELECT repeat('[', 100000)::jsonb;
SELECT '2.5'::jsonb::int, '2.50'::jsonb::numeric, 'true'::jsonb::bool, '1e3'::jsonb::float8, '"a"'::jsonb::text;
SELECT '"1"'::jsonb::int;
SELECT 'null'::jsonb::numeric;
SELECT '1e10'::jsonb::int;
-- # reading
SELECT doc -> 'a', doc ->> 'a', doc -> 0, doc ->> -1, doc -> 9, doc ->> 2 FROM js_doc ORDER BY id;
SELECT raw -> 'a', raw ->> 'bb', raw -> 0, raw ->> 1, raw -> -1, raw ->> 2 FROM js_doc ORDER BY id;
SELECT doc #> '{}', doc #>> '{}', doc #> '{bb,-1,c}', doc #>> '{bb,1}', doc #> '{0}', doc #> '{a,NULL}' FROM js_doc ORDER BY id;
SELECT raw #> '{}', raw #>> '{}', raw #> '{bb,-1,c}', raw #>> '{a,b}', raw #> '{3,0}', '{"a":{"b":1},"a":2}'::json #> '{a,b}' FROM js_doc ORDER BY id;
SELECT jsonb_extract_path(doc, 'a', 'b'), json_extract_path_text(raw, 'bb', '1'), jsonb_extract_path_text(doc, '1') FROM js_doc ORDER BY id;
SELECT doc ? 'a', doc ?| '{x,bb}', doc ?& '{a,NULL}', doc ?| '{}', doc ?& '{}' FROM js_doc ORDER BY id;
SELECT a.id, b.id, a.doc @> b.doc, a.doc <@ b.doc, a.doc < b.doc, a.doc || b.doc FROM js_doc a, js_doc b ORDER BY 1, 2;
SELECT doc @> '{"bb":[2.5,{}]}', doc @> '{"bb":1}', doc @> '[[2],1,1]', doc @> '[2]', doc = '1' FROM js_doc ORDER BY id;
SELECT j FROM unnest(ARRAY['{"b":1}', '{"aa":0}', '{"a":1,"b":1}', '[2]', '[1,1]', '[[]]', '[null]', '"B"', '"a"', 'false']::jsonb[]) j ORDER BY j;
SELECT count(DISTINCT j) FROM unnest(ARRAY['[1]', '[1.0]', '1']::jsonb[]) j;
SELECT e.* FROM js_doc, jsonb_each(doc) e WHERE id = 1;
SELECT e.* FROM js_doc, json_each(raw) e WHERE id = 1;
SELECT e.* FROM js_doc, json_each_text(raw) e WHERE id = 1;
SELECT * FROM jsonb_each_text('{"a":null,"b":"x"}');
SELECT jsonb_object_keys(doc), json_object_keys(raw) FROM js_doc WHERE id = 1;
SELECT jsonb_array_elements(doc), jsonb_array_elements_text(doc), json_array_elements(raw), json_array_elements_text(raw) FROM js_doc WHERE id = 2;
SELECT value ->> 'n' FROM jsonb_array_elements('[{"n":1},{"n":2}]');
SELECT jsonb_array_length(doc), json_array_length(raw) FROM js_doc WHERE id IN (2, 7, 9) ORDER BY id;
SELECT jsonb_array_length('{}');
SELECT json_array_elements('1');
SELECT jsonb_each('[]');
-- # changing
SELECT doc - 'a', doc - '{a,bb}'::text[], doc #- '{bb,0}', jsonb_strip_nulls(doc), json_strip_nulls(raw) FROM js_doc WHERE id IN (1, 7, 8) ORDER BY id;
SELECT n, '[1,2]'::jsonb - n, jsonb_set('[1,2]', ARRAY[n::text], '0'), jsonb_set('[1,2]', ARRAY[n::text], '0', false), jsonb_insert('[1,2]', ARRAY[n::text], '0'), jsonb_insert('[1,2]', ARRAY[n::text], '0', true) FROM generate_series(-3, 2) n ORDER BY n;
SELECT jsonb_set('{"bb":1}', '{a}', '2'), jsonb_set('{"a":1}', '{x,y}', '2'), jsonb_set('{"a":1}', '{a,y}', '2'), jsonb_set('{}', '{}', '2'), jsonb_set('{}', '{a}', '2', create_if_missing => false);
SELECT jsonb_set_lax('{"a":1}', '{a}', NULL), jsonb_set_lax('{"a":1}', '{a}', NULL, true, 'delete_key'), jsonb_set('{}', '{a}', NULL);
SELECT '["a",1,"a"]'::jsonb - 'a', '{"a":1,"b":2}'::jsonb || '{"a":3}';
SELECT '1'::jsonb - 'a';
SELECT '{}'::jsonb - 0;
SELECT jsonb_set('[1]', '{a}', '1');
SELECT jsonb_set('{"a":1}', '{NULL}', '1');
SELECT jsonb_insert('{"a":1}', '{a}', '1');
-- # building
SELECT to_json(1.50), to_json('NaN'::float8), to_json('-Infinity'::numeric), to_jsonb(1e20::float8), to_json(E'a"\\\n\x01é'::text), to_json(1::oid), to_json('ab'::char(3)), to_json('\x01'::bytea);
SELECT to_json(date '2026-01-02'), to_json(timestamp '2026-01-02 03:04:05.6'), to_json(timestamptz '2026-01-02 03:04+09'), to_json(time '03:04'), to_json(interval '1 day');
SELECT to_json(d), to_jsonb(d), row_to_json(d, true) FROM js_doc d ORDER BY id;
SELECT row_to_json(ROW(1, 'a'::text, NULL::int, ARRAY[true])), array_to_json(ARRAY[1, NULL], true), to_json(ARRAY[ROW(1, 2)]), to_json('{}'::int[]);
SELECT json_build_object('a', 1, 2.50, NULL, true, ARRAY[1, 2], 'a', 'x'), jsonb_build_object('b', 1, 'a', 2, 'b', '{"x": 1}'::json), json_build_object(), json_build_array(1, 'a', NULL), jsonb_build_array();
SELECT json_build_object('a');
SELECT jsonb_build_object(NULL, 1);
SELECT json_build_object(ARRAY[1], 1);
SELECT json_object('{a,1,b,NULL}'), jsonb_object('{b,a}', '{1,2}');
SELECT json_object('{a}');
SELECT json_agg(id ORDER BY id), json_agg(raw ORDER BY id), jsonb_agg(raw ORDER BY id), json_agg(d ORDER BY id), json_agg(ARRAY[id] ORDER BY id) FROM js_doc d;
SELECT json_object_agg(id, doc ORDER BY id), jsonb_object_agg(id % 2, id ORDER BY id), json_agg(id) FILTER (WHERE false) FROM js_doc;
SELECT json_object_agg(doc ->> 'x', id) FROM js_doc;
SELECT jsonb_path_query('{}', '$'); -- refused
-- # rows
SELECT * FROM jsonb_to_recordset('[{"a":1,"b":1.005,"c":"x","d":[1,null]},{"a":"2","c":{"k":1},"d":"{3}"},{}]') AS x(a int, b numeric(5,2), c text, d int[]);
SELECT * FROM json_to_record('{"a":"\u00e9","b":"x","c":[1, 2],"d":null,"e":"2026-01-02"}') AS x(a json, b jsonb, c json, d jsonb, e date);
SELECT * FROM jsonb_to_recordset('[1]') AS x(a int);
SELECT * FROM jsonb_to_record('{"a":1.5}') AS x(a int);
