-- Strings, patterns, binary strings, and the functions that apply to many types.
! DROP TABLE IF EXISTS tx_word;
! CREATE TABLE tx_word (id int PRIMARY KEY, word text, code char(5), label varchar(8), raw bytea);
! INSERT INTO tx_word VALUES (1, 'Émile Zola', 'ab', 'ab ', '\x00ff5c41'), (2, '', '', '', ''), (3, NULL, NULL, NULL, NULL), (4, ' 山田_太郎% ', 'ab  c', 'AB', 'abcabc'), (5, 'o''neil\x', 'ab ', 'ab', 'a');
-- # measuring and cutting
SELECT length(word), char_length(code), octet_length(word), octet_length(code), bit_length(code), length(raw) FROM tx_word ORDER BY id;
SELECT upper(word), lower(word), initcap(word), reverse(word), ascii(word) FROM tx_word ORDER BY id;
SELECT upper('straße ǆ ᾳ ÿ'), lower('İ ΟΔΟΣ ǅ'), initcap('1st a_b x²y ①a ３a ßa');
SELECT n, left('añb山', n), right('añb山', n), substr('añb山', n), substr('añb山', n, 2) FROM generate_series(-5, 5) n ORDER BY n;
SELECT left('abc', -2147483647), right('abc', 2147483647), right('abc', -2147483647 - 1), substr('abc', 2147483647, 2147483647), substr('abc', -2147483647, 2147483647);
SELECT substring('abc' FROM 2 FOR -1);
SELECT substring('abcdef' FOR 2), substring('abcdef' FROM 3), substring('abcdef', '2'), substring(NULL FROM 1);
SELECT overlay('añbc' PLACING 'xy' FROM 2), overlay('abc' PLACING 'x' FROM 2 FOR -1), overlay('abc' PLACING 'x' FROM 9 FOR 0);
SELECT overlay('abc' PLACING 'x' FROM 0);
SELECT overlay('abc' PLACING 'x' FROM 2147483647);
SELECT position('田' IN word), strpos(word, ''), starts_with(word, 'É') FROM tx_word ORDER BY id;
SELECT btrim(word), ltrim(word, ' É山'), rtrim(word, ''), trim(TRAILING 'al' FROM word) FROM tx_word ORDER BY id;
SELECT n, lpad('añb', n, 'é-'), rpad('añb', n, 'é-'), lpad('añb', n), rpad('añb', n, '') FROM generate_series(-1, 6) n ORDER BY n;
SELECT n, split_part('a::b:::c', '::', n), split_part('a', '', n), split_part('', ',', n) FROM unnest(ARRAY[-4, -3, -1, 1, 3, 4]) n ORDER BY n;
SELECT split_part('a', ',', 0);
SELECT replace('aaa', 'aa', 'b'), replace('abc', '', 'x'), translate('abcab', 'aba', 'x'), translate('abc', 'aab', 'xyz');
SELECT repeat('é', 3), repeat('a', -1), repeat('', 2147483647), chr(23665), to_hex(-1), to_hex(-1::bigint), to_hex(255);
SELECT chr(0);
SELECT chr(-1);
SELECT chr(55296);
SELECT repeat('ab', 1000000000);
SELECT lpad('a', 2000000000);
SELECT string_to_array('a,,b,', ','), string_to_array('a,,b', ',', ''), string_to_array('añ', NULL), string_to_array('ab', ''), string_to_array('', ','), string_to_array(NULL, ',');
SELECT * FROM string_to_table('a|x|b', '|', 'x');
-- # char(n), name and "char"
SELECT code, code || '|', code::text, code::varchar, concat(code, '|'), code = 'ab', code = label, code = label::text FROM tx_word ORDER BY id;
SELECT code LIKE 'ab', code LIKE 'ab%', code ~ 'b$', upper(code), code::char(1), label::char(4) FROM tx_word ORDER BY id;
SELECT count(DISTINCT code), min(code), max(code), max(label) FROM tx_word;
BEGIN ;; INSERT INTO tx_word (id, code, label) VALUES (9, 'abcde   ', '12345678  ') RETURNING code, label;
BEGIN ;; INSERT INTO tx_word (id, code) VALUES (9, 'abcdef');
SELECT repeat('é', 40)::name, 'abc'::"char", ''::"char", 65::"char", 'A'::"char"::int, 'a'::name = 'a'::text, 'a '::char(3)::name;
SELECT 'a'::varchar(0);
-- # printing
SELECT 'a' || 1 || true || 1.50 || date '2026-01-02', 1 || 'a', 'a' || NULL;
SELECT concat(1, NULL, true, 1.50, ARRAY[1, 2], ROW(1, 'a b')), concat(NULL), concat_ws(NULL, 1), concat_ws(', ', NULL, '', 2);
SELECT format('%s|%5s|%-5s|%I|%L|%L|%%', NULL, 'é', 'b', 'Ab', 'it''s', NULL), format('%2$s %s %1$s', 1, 2, 3), format('%*s|%*1$s', -3, 'a'), format(NULL, 1);
SELECT format('%s %s', 1);
SELECT format('%d', 1);
SELECT format('100%');
SELECT format('%I', NULL);
SELECT quote_ident(w) FROM unnest(ARRAY['a_1', 'user', 'name', 'A', '1a', '', 'a"b', 'é', 'a$', 'xmltable']) w;
SELECT quote_literal(word), quote_nullable(word), quote_nullable(id), quote_literal(id > 1) FROM tx_word ORDER BY id;
SELECT parse_ident(' Ab . "C""d".é1 '), parse_ident('f(int)', false);
SELECT parse_ident('a.');
SELECT ROW(1, NULL, '', 'a b', 'q"\', ROW('x,y', ARRAY['a b']))::text;
SELECT string_agg(word, code ORDER BY id), string_agg(raw, '\x2c' ORDER BY id), string_agg(word, ',') FILTER (WHERE false) FROM tx_word;
-- # input
SELECT ' TRUE '::bool, 'ye'::bool, 'of'::bool, 'N'::bool, '0'::bool, 2::bool, true::int, true::char(2);
SELECT 'o'::bool;
SELECT ''::bool;
SELECT '{A0EEBC99-9C0B4EF8-BB6D6BB9-BD380A11}'::uuid, 'a0ee-bc99-9c0b-4ef8-bb6d-6bb9-bd38-0a11'::uuid;
SELECT 'a0eebc9-99c0b-4ef8-bb6d-6bb9bd380a11'::uuid;
SELECT ' 12 '::oid, '-1'::oid, (-1)::oid, 4294967295::oid::int, 23::regtype, 1009::regtype, 0::regclass, 'int8'::regtype::oid;
SELECT 4294967296::oid;
SELECT 'x'::oid;
SELECT '1 2'::int2vector, ('1 2'::int2vector)::int2[], ('3 4'::oidvector)[0], array_length(''::int2vector, 1);
-- # bytea
SELECT raw, raw || 'é', substr(raw, 0, 3), position('c' IN raw), btrim(raw, '\x0061'), ltrim(raw, 'ab'), rtrim(raw, 'cA'), raw LIKE 'a_c%' FROM tx_word ORDER BY id;
SELECT encode(raw, 'hex'), encode(raw, 'BASE64'), encode(raw, 'escape'), md5(raw), md5(word), bit_count(raw) FROM tx_word ORDER BY id;
SELECT hashtext(left('pay:山田 0123456789 abcdefghijklmn', n)) FROM generate_series(0, 30) n ORDER BY n;
SELECT sha224('a'), sha256('a'), sha384('a'), sha512('a');
SELECT encode(repeat('a', n)::bytea, 'base64') FROM generate_series(54, 58) n ORDER BY n;
SELECT decode(E'YW\nJj', 'base64'), decode('0A ff', 'hex'), decode('a\\\001', 'escape'), '\x 0a'::bytea, 'a\101\\'::bytea;
SELECT decode('YQ', 'base64');
SELECT '\xabc'::bytea;
SELECT 'a\9'::bytea;
SELECT encode('a', 'base32');
SELECT get_byte('ab', 1), set_byte('ab', 0, 321), overlay('abc'::bytea PLACING 'xy' FROM 2 FOR 1);
SELECT get_byte('a', -1);
SELECT get_bit('0101', 1); -- refused
SELECT convert_to('é', 'UTF8'), convert_from('\xc3a9', 'utf-8');
SELECT convert_from('\xc3', 'UTF8');
SELECT convert_to('é', 'LATIN1'); -- refused
-- # LIKE and SIMILAR TO
SELECT word LIKE '%', word LIKE '', word LIKE '_mile%', word LIKE '%\_%\%_', word ILIKE 'é%ZOLA', word NOT ILIKE '%\\X', word LIKE '%l%l_' FROM tx_word ORDER BY id;
SELECT 'a\b' LIKE 'a\b' ESCAPE '', 'a%' LIKE 'aé%' ESCAPE 'é', 'a#' LIKE 'a##' ESCAPE '#', 'a' LIKE 'a\', 'aab' LIKE '%ab';
SELECT 'ab' LIKE 'a\';
SELECT 'a' LIKE 'a' ESCAPE 'xy';
SELECT 'abc' SIMILAR TO 'a', 'abc' SIMILAR TO '%(b|d)_', 'a.c' SIMILAR TO 'a.c', 'abc' SIMILAR TO 'a.c', '12' SIMILAR TO '[0-9]{2}', '%' SIMILAR TO '[_%]', 'a_' NOT SIMILAR TO 'a#_' ESCAPE '#';
SELECT similar_to_escape('[[:alpha:]%]_[]%]%[^]_]_'), substring('foobar', '%#"o_b#"%', '#'), substring('foobar', '#"o_b#"%', '#');
-- # regular expressions
SELECT word ~ '^\w+ \w+$', word ~* '^éM', word !~ '[[:upper:]]', word ~ '[[:alpha:]]{2}_', word ~ '\mZ', word ~ 'l\M', word ~ '\\' FROM tx_word ORDER BY id;
SELECT '３' ~ '\d', '３' ~ '\w', '①' ~ '\w', '¥' ~ '[[:punct:]]', '　' ~ '\s', 'ア' ~ '^[ァ-ヶ]+$', 'É' ~* '[à-ü]', 'a{' ~ 'a{', '-]' ~ '^[]-]+$', 'a.b' ~ '***=a.b';
SELECT E'a\nb' ~ 'a.b', E'a\nb' ~ '(?n)a.b', E'a\nb' ~ '^b', E'a\nb' ~ '(?n)^b', E'a\n' ~ 'a$', 'ab' ~ '(?x) a b # comment', 'A' ~ '\x41|\u0042';
SELECT substring('abcd' FROM 'a|ab|abc'), substring('abcd' FROM '(x)?b'), substring('INV-0042' FROM '\d+'), substring('XY1234Z' FROM 'Y*?([0-9]{1,3})');
SELECT regexp_match('abcd', '(a|ab)(c|bcd)(d*)'), regexp_match('abc01234xyz', '(.*?)(\d+)(.*)'), regexp_match('abc01234xyz', '(?:(.*?)(\d+)(.*)){1,1}');
SELECT regexp_match('aaa', '(a*)+'), regexp_match('aaa', '(a*)*'), regexp_match('b', '(a*)*'), regexp_match('ab', '(?:(a)|(b))*'), regexp_match('a', 'b');
SELECT regexp_matches('a1b22c', '([a-z])(\d+)?', 'g');
SELECT regexp_matches('aA', 'a', 'i');
SELECT regexp_match('a', 'a', 'g');
SELECT regexp_replace('1234567', '(\d)(?=(\d{3})+$)', '\1,', 'g'), regexp_replace('1234567890', '.(?=.{4})', '*', 'g'), regexp_replace('a-b', '(?<=-)b|(?<!.)a', 'X', 'g');
SELECT regexp_replace('abc', 'b', '[\&\\\x\0\3]'), regexp_replace('abc', 'b*', '-', 'g'), regexp_replace('aaa', '^a', '', 'g'), regexp_replace('aAa', 'a', 'x', 2, 1, 'i'), regexp_replace('aaa', 'a', 'x', 2, 0);
SELECT regexp_split_to_array('abc', ''), regexp_split_to_array('a b ', '\s*'), regexp_split_to_array('', 'x'), regexp_split_to_array(',a,', ',');
SELECT regexp_split_to_table('a, b;c', '[,;]\s*');
SELECT regexp_count('ababa', 'aba'), regexp_count('abc', '', 4), regexp_count('abc', '', 5), regexp_like('A', 'a', 'i'), regexp_substr('a1é22', '(\D)(\d+)', 1, 2, '', 2), regexp_instr('é1é22', '\d+', 1, 2, 1);
SELECT regexp_count('a', 'a', 0);
SELECT repeat('a', 3000) ~ '^(a*)*b';
SELECT 'a' ~ '(a';
SELECT 'a' ~ 'a**';
SELECT 'a' ~ '[b-a]';
SELECT 'a' ~ 'a{256}';
SELECT 'a' ~ '\q';
SELECT 'a' ~ '((a{255}){255}){255}';
SELECT 'aa' ~ '(a)\1'; -- refused
-- # any type
SELECT count(*), count(word), min(word), max(word), bool_and(id > 1), bool_or(id > 1), every(word <> 'x'), min(ARRAY[id]) FROM tx_word;
SELECT min(x), max(x) FROM (VALUES (1.5), (1.50), (1.500)) v(x);
SELECT min(x), max(x), count(DISTINCT x) FROM (VALUES ('NaN'::float8), (0), ('-0'), ('Infinity'), ('NaN')) v(x);
SELECT mode() WITHIN GROUP (ORDER BY id / 2), percentile_disc(0.5) WITHIN GROUP (ORDER BY word), percentile_disc(ARRAY[0, NULL, 1]) WITHIN GROUP (ORDER BY id DESC) FROM tx_word;
SELECT percentile_disc(1.5) WITHIN GROUP (ORDER BY id) FROM tx_word;
SELECT num_nulls(1, NULL, 'a'), num_nonnulls(1, NULL, 'a'), pg_typeof(1.5), pg_typeof(ARRAY['a'::varchar]), pg_typeof(NULL::timestamptz);
SELECT a.id, b.id FROM tx_word a JOIN tx_word b ON a = b ORDER BY 1;
SELECT substring(t, 'abc', 'abc'::text) FROM (SELECT NULL::text AS t OFFSET 0) s;
SELECT substring(t, 'a%', '#'::text), substring('abc', t, '#'::text), substring('abc', 'a%', t) FROM (SELECT NULL::text AS t OFFSET 0) s;
SELECT json_extract_path('{}', t, NULL) ->> regexp_substr(t, 'a', 1, 1, 'g') FROM (SELECT 'a'::text AS t OFFSET 0) s;
SELECT ROW('1', 1)::record <= ROW('2', 1)::record; -- refused
