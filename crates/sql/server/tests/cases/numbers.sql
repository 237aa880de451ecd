-- Integers, floats and numeric: scales, rounding, limits, aggregates and formats.
! DROP TABLE IF EXISTS nu_value;
! CREATE TABLE nu_value (id int PRIMARY KEY, small smallint, big bigint, amount numeric(12,2), free numeric, ratio float8);
! INSERT INTO nu_value VALUES (1,32767,9223372036854775807,100.00,1.5,0.1),(2,32767,9223372036854775807,33.33,1.50,0.2),(3,-7,-1875,0.05,0.000000000123,1e-7),(4,NULL,NULL,-12.50,170141183460469231731687303715884105728,2.5),(5,0,7,NULL,NULL,NULL);
-- # input and output
SELECT ' +1.50 '::numeric, '.5'::numeric, '5.'::numeric, '-0.00'::numeric, '1.5e3'::numeric, '15e-3'::numeric, '0e9'::numeric;
SELECT 'nan'::numeric, '-inf'::numeric, 'Infinity'::numeric;
SELECT '1e131072'::numeric;
SELECT '1e-16384'::numeric;
SELECT length('1e131071'::numeric::text), scale('1e-16383'::numeric);
SELECT '1e'::numeric;
SELECT '32768'::smallint;
SELECT ' -2147483648 '::int, '+7'::bigint;
SELECT 1e15::float8, 1e14::float8, 0.0001::float8, 0.00001::float8, 1e23::float8, '-0'::float8, '5e-324'::float8;
SELECT 1e6::real, 100000::real, 33554448::real, 2097152.25::real, 0.1::real::float8;
SET extra_float_digits = 0 ;; SELECT 0.1::float8 + 0.2::float8, (1 / 3.0)::real;
SET extra_float_digits = -13 ;; SELECT 125::float8, 1.25::float8, 19::real;
SELECT '1e400'::float8;
SELECT '1e-50'::real;
-- # casts
SELECT 0.5::int, 1.5::int, 0.5::float8::int, 1.5::float8::int, (-0.5)::smallint;
SELECT 2147483647.5::int;
SELECT 'NaN'::numeric::int;
SELECT 'NaN'::float8::int;
SELECT 9223372036854775807::float8::bigint;
SELECT 1234567.89::real::numeric, (1 / 3.0)::float8::numeric, 1e20::float8::numeric;
SELECT 1e39::float8::real;
SELECT 99.995::numeric(4,2);
SELECT 99.994::numeric(4,2), 0.00123::numeric(2,4), 'NaN'::numeric(3,1);
SELECT 'Infinity'::numeric(3,1);
-- # integers
SELECT small + small FROM nu_value;
SELECT small + id, small * 2::bigint, big / small FROM nu_value WHERE id < 5 ORDER BY id;
SELECT (-2147483648)::int / -1;
SELECT (-2147483648)::int % -1, -7 % 3, 7 / -2;
SELECT abs((-32768)::smallint);
SELECT 1 << 31, 1 << 32, 1::bigint << 63, 1::smallint << 15, -8 >> 1, ~5, @ -5;
SELECT gcd(12, -18), lcm(4, 6), gcd(0, 0), lcm(0, 5), gcd(1.5, 0.25), lcm(1.5, 0.40), factorial(25);
SELECT lcm(2147483647, 2147483646);
SELECT factorial(100000);
-- # scales
SELECT 1 / 3.0, 10000 / 3.0, 9999 / 9999.0, 0 / 3.0, 1e-20 / 3, 1e20 / 3, 2 / 3.000000000000000000000;
SELECT free + amount, free * amount, free / amount, free % amount, div(free, amount) FROM nu_value ORDER BY id;
SELECT 170141183460469231731687303715884105727 + 1, -170141183460469231731687303715884105727 - 1, 1e38 * 10 / 10;
SELECT free, count(*) FROM (SELECT trim_scale(free) AS free FROM nu_value) t GROUP BY free ORDER BY free;
SELECT count(DISTINCT x) FROM (VALUES (1.5), (1.50), (1.5000000000000000000000000000000000000000000000), (15e-1)) v(x);
SELECT round(-0.5), round(0.04, 1), round(5, -1), round(1.5, 40), trunc(-1.99, 1), floor(-0.1), ceil(-0.1), round(1, -2147483647);
SELECT scale(1.500), min_scale(1.500), trim_scale(100.00), scale('NaN');
SELECT x + y, x * y, x / y, x % y, x ^ y FROM (VALUES ('inf'::numeric), ('NaN'), (0.5), (1)) a(x), (VALUES ('inf'::numeric), ('-inf'), (-3)) b(y) ORDER BY x, y;
SELECT 1e131071 * 10;
SELECT 1.0 % 0;
-- # powers and logarithms
SELECT sqrt(2.0), sqrt(1e40), sqrt(0.0002), sqrt(0.0), exp(1.0), exp(-50.0), exp(100.0), exp(-6000.0) = 0;
SELECT ln(2.0), ln(1.0), ln(1.0000001), ln(1e100), ln(0.5), log(1000.0), log(2.0, 1024.0), log(1.0001, 7.0);
SELECT 1.05 ^ 10, 0.5 ^ 17, 2.0 ^ -17, (-1.5) ^ 3, 0.0 ^ 0, 1.08 ^ 2.5, 1e-10 ^ 0.5, 1.000000001 ^ 3000000000, 0.1 ^ 2000000000;
SELECT 10.0 ^ 2000000000;
SELECT exp(6000.0);
SELECT sqrt(-1.0);
SELECT ln(0.0);
SELECT log(1.0, 2.0);
SELECT (-2.0) ^ 0.5;
SELECT 0 ^ -1;
SELECT 1e308::float8 * 10;
SELECT 1e-308::float8 / 1e100;
SELECT 0.1::real + 0.2::real, 0.1::real + 0.2::float8, 'NaN'::float8 / 0, |/ 16, degrees(pi()), sign(-0.5::float8);
SELECT asin(2);
SELECT cbrt(27); -- refused
-- # aggregates
SELECT sum(small), sum(id), sum(big), sum(amount), sum(free), sum(ratio), sum(ratio::real) FROM nu_value;
SELECT avg(small), avg(big), avg(amount), avg(free), avg(ratio) FROM nu_value;
SELECT stddev(amount), stddev_pop(id), variance(big), var_pop(free), stddev(ratio) FROM nu_value;
SELECT stddev(amount), stddev_pop(amount), var_pop(ratio), sum(id) FROM nu_value WHERE id = 1;
SELECT sum(id), avg(amount), regr_count(id, id), corr(id, id), bit_or(id) FROM nu_value WHERE false;
SELECT corr(amount, id), covar_samp(amount, id), regr_slope(amount, id), regr_intercept(amount, id), regr_r2(amount, id), regr_count(amount, id) FROM nu_value;
SELECT bit_and(small), bit_or(id), bit_xor(big) FROM nu_value;
SELECT percentile_cont(0.3) WITHIN GROUP (ORDER BY amount DESC), percentile_cont(ARRAY[0, 0.5, NULL, 1]) WITHIN GROUP (ORDER BY id) FROM nu_value;
SELECT percentile_cont(1.5) WITHIN GROUP (ORDER BY id) FROM nu_value;
-- # series and buckets
SELECT * FROM generate_series(2147483645, 2147483647);
SELECT * FROM generate_series(9223372036854775806, 9223372036854775807, 5);
SELECT * FROM generate_series(1, 0, -0.25);
SELECT * FROM generate_series(1, 2, 0);
SELECT width_bucket(amount, 100, 0, 3), width_bucket(ratio, 0, 1, 10), width_bucket(id, ARRAY[2, 4]) FROM nu_value ORDER BY id;
SELECT width_bucket(1, 2, 2, 3);
-- # formats
SELECT to_char(amount, '9,990.00'), to_char(amount, 'FM999.99'), to_char(amount, '999.99'), to_char(amount, '0000'), to_char(amount, '99') FROM nu_value ORDER BY id;
SELECT to_char(amount, 'S999D9'), to_char(amount, '999.9S'), to_char(amount, '999MI'), to_char(amount, 'FM999.00PR'), to_char(amount, 'SG999') FROM nu_value ORDER BY id;
SELECT to_char(1234567, 'L9G999G999'), to_char(12, '99V99'), to_char(0, 'FM9.9'), to_char(7, '"No. "FM000'), to_char(0.1::float8, '0.99999999999999999999');
SELECT to_char(1, '9.9.9');
SELECT to_char(14, 'RN'); -- refused
SELECT to_char(14, '9.9EEEE'); -- refused
SELECT to_number('$1,234.567', 'L9,999.99'), to_number('12.5-', '99.9S'), to_number('<12>', '99PR'), to_number('1234', '99');
SELECT to_number('abc', '999');
