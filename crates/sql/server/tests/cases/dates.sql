-- Dates, times, intervals and time zones: input, ranges, daylight saving time and formats.
! DROP TABLE IF EXISTS da_event;
! CREATE TABLE da_event (id int PRIMARY KEY, day date, at timestamptz);
! INSERT INTO da_event VALUES (1,'2024-02-29','2026-03-08 06:59:59.5+00'),(2,'2026-01-31','2026-11-01 05:30+00'),(3,'2027-01-01','2026-11-01 06:30+00'),(4,'1969-12-31','1883-11-18 12:00+00'),(5,NULL,NULL);
-- # input
SELECT date '1/8/1999', date '1962/2/18', date 'January 8, 1999', date '8 Jan 99', date '1999-Jan-08', date '990108', date '1999.008';
SELECT date '2026-04-01 +09', date '2026-04-01T00:00:00.000+09:00', date '0044-03-15 BC', date 'epoch', date '-infinity';
SELECT date 'today' = current_date, date 'tomorrow' - date 'yesterday', timestamptz 'now' = now();
SELECT date '4714-11-24 BC', date '5874897-12-31', timestamp '294276-12-31 23:59:59.999999';
SELECT date '4714-11-23 BC';
SELECT timestamp '294277-01-01';
SELECT date '13/1/2026';
SELECT date '0000-01-01';
SELECT date '2026-01';
SELECT date '';
SELECT timestamp '2026-01-31 24:00', timestamp '2026-12-31 23:59:60', timestamp '20260131T040506.5', timestamp 'Sat Jan 31 12:30 AM 2026';
SELECT timestamp '2026-01-31 24:00:01';
SELECT timestamptz '2026-01-31T00:00:00Z', timestamptz '2026-01-31 00:00-0330', timestamptz '2026-01-31 00:00 JST', timestamptz '2026-01-31 00:00 utc+9';
SELECT timestamptz '2026-01-31 00:00+16';
SELECT timestamptz '2026-01-31 00:00 Asia/Nowhere';
SELECT time '4:05 PM', time '040506', time '24:00', time '2026-01-31 04:05:06+09', time 'allballs';
SELECT timestamp(0) '1999-12-31 23:59:58.5', timestamp(0) '2000-01-01 00:00:00.5', time(2) '23:59:59.999', '1.2345 s'::interval(2);
-- # intervals
SELECT interval '1.5 years', interval '1.5 weeks', interval '1.01 months', interval '@ 1 day 2 hours ago', interval '1h30m', interval '90';
SELECT interval '1-2', interval '-1-2 +3 -4:05:06', interval '3 4:05', interval '1:02.5', interval '100:00:00', interval '-1 mon 1 day';
SELECT interval 'P1Y2M3DT4H5M6.5S', interval 'P-1.5W', interval 'PT0S';
SELECT interval '3' day, interval '1.9' hour, interval '1 2:03:04' day to minute, interval '2:03' minute to second, interval '14' month;
SELECT interval 'P0001-02-03T04:05:06'; -- refused
SELECT interval '1 day 1 day';
SELECT interval '2147483648 days';
SELECT interval '1 mon 1 day 1 s' * 1.5, interval '1 mon' / 7, 0.1 * interval '1 year', -interval '1 day -1 hour';
SELECT interval '1 day' / 0;
SELECT interval '2147483647 days' + interval '1 day';
SELECT justify_hours('49 hours -1 day'), justify_days('-1 mon 65 days'), justify_interval('1 mon -1 hour');
SELECT count(DISTINCT x), sum(x), avg(x), percentile_cont(0.9) WITHIN GROUP (ORDER BY x) FROM (VALUES (interval '1 day'), ('24 hours'), ('1 mon')) v(x);
-- # arithmetic
SELECT day + interval '1 year 1 mon', day - interval '1 mon 1 s', day + time '09:00', 1 + day, age(day, '2025-03-30') FROM da_event ORDER BY id;
SELECT time '23:00' + interval '1 day 2 hours', time '01:00' - time '02:30', interval '-1 hour'::time, time '01:00'::interval;
SELECT date 'infinity' + 1, timestamp 'infinity' - interval '1 day', isfinite(date 'infinity'), timestamp 'infinity'::date;
SELECT date 'infinity' - date '2026-01-01';
SELECT date '5874897-12-31' + 1;
SELECT timestamp '2026-01-01' + interval '300000 years';
SELECT date '5874897-12-31' > timestamp '2026-01-01', date '5874897-12-31' < timestamptz 'infinity';
SELECT (day, interval '1 day') OVERLAPS (date '2026-01-31', date '2024-02-29'), (day, day) OVERLAPS (day, NULL) FROM da_event ORDER BY id;
SELECT date_bin('15 minutes', at, '2026-06-01 00:05+00') FROM da_event ORDER BY id;
SELECT make_date(-44, 3, 15), make_time(8, 15, 23.5), make_timestamptz(2026, 1, 1, 0, 0, 0, '+09'), make_interval(weeks => 1, secs => 0.5), to_timestamp(-0.5);
SELECT make_date(2026, 2, 29);
-- # fields
SELECT extract(week FROM day), extract(isoyear FROM day), extract(epoch FROM day), extract(julian FROM day), date_part('hour', day) FROM da_event ORDER BY id;
SELECT extract(milliseconds FROM at), extract(julian FROM at), date_part('epoch', at), date_part('second', at) FROM da_event ORDER BY id;
SELECT extract(year FROM d), extract(decade FROM d), extract(century FROM d), extract(day FROM d), date_trunc('century', d) FROM (VALUES (timestamp '0001-12-31 BC'), ('2000-12-31'), ('2001-01-01'), ('infinity')) v(d) ORDER BY d;
SELECT extract(epoch FROM i), extract(month FROM i), extract(hour FROM i), date_trunc('quarter', i), date_trunc('hour', i) FROM (VALUES (interval '-17 mons 3 days 25:30:00.5')) v(i);
SELECT extract(hour FROM date '2026-01-01');
SELECT date_trunc('fortnight', timestamp '2026-01-01');
-- # time zones
SET TIME ZONE 'America/New_York' ;; SELECT at, at::date, date_trunc('hour', at), date_trunc('day', at), at + interval '1 day', at + interval '24 hours', extract(timezone FROM at) FROM da_event ORDER BY id;
SET TIME ZONE 'America/New_York' ;; SELECT timestamptz '2026-03-08 02:30', timestamptz '2026-11-01 01:30', timestamptz '2026-11-01 00:59:59.9999999', timestamptz '12026-07-01', timestamptz '0044-03-15 BC';
SET TIME ZONE 'America/New_York' ;; SELECT * FROM generate_series(timestamptz '2026-03-07 02:30', '2026-03-10', '1 day');
SET TIME ZONE 'America/Sao_Paulo' ;; SELECT date '2018-11-04'::timestamptz, date '2018-11-04' = timestamptz '2018-11-04 03:00+00';
SET TIME ZONE 'Asia/Kolkata' ;; SELECT to_json(at), to_char(at, 'HH24:MI TZ OF TZH:TZM') FROM da_event WHERE id < 3 ORDER BY id;
SET TIME ZONE 'asia/tokyo' ;; SHOW TimeZone;
SET TIME ZONE -3.5 ;; SELECT current_setting('TimeZone'), timestamptz '2026-01-01 00:00+00';
SET TIME ZONE '+09:00' ;; SELECT current_setting('TimeZone'), timestamptz '2026-01-01 00:00+00';
SET TIME ZONE INTERVAL '+09:00' HOUR TO MINUTE ;; SELECT current_setting('TimeZone'), timestamptz '2026-01-01 00:00+00';
SET TIME ZONE 'JST';
SELECT at AT TIME ZONE 'EST', at AT TIME ZONE 'EST5EDT', at AT TIME ZONE '+09', at AT TIME ZONE interval '9 hours', date_trunc('day', at, 'Asia/Tokyo') FROM da_event WHERE id < 4 ORDER BY id;
SELECT at AT TIME ZONE 'Mars/Olympus' FROM da_event;
SELECT timestamptz '2026-01-01 00:00 MSK'; -- refused
SELECT time '10:00' AT TIME ZONE 'Asia/Tokyo'; -- refused
-- # formats
SELECT to_char(day, 'Day, Month DDth YYYY'), to_char(day, 'FMDy FMMon FMDD, YY'), to_char(day, 'IYYY-IW-ID DDD WW W Q CC J RM BC') FROM da_event ORDER BY id;
SELECT to_char(at, 'yyyy-mm-dd"T"hh24:mi:ss.US'), to_char(at, 'FMHH12:MI p.m. FF2 SSSS') FROM da_event ORDER BY id;
SELECT to_char(interval '1 year 2 mons 3 days 100:05:06', 'YY MM DD HH24:MI:SS'), to_char(time '15:04', 'HH12:MI AM'), to_char(timestamp 'infinity', 'YYYY');
SELECT to_char(interval '1 day', 'Month');
SELECT to_date('5 mar 26', 'DD Mon YY'), to_date('2026-02', 'YYYY-MM'), to_date('2026/1/5', 'YYYY-MM-DD'), to_date('2026-53-5', 'IYYY-IW-ID'), to_date('2024 366', 'YYYY DDD');
SELECT to_timestamp('2026-01-31 12:30:05.5 AM -03:30', 'YYYY-MM-DD HH:MI:SS.MS AM TZH:TZM'), to_timestamp('20260131235959', 'YYYYMMDDHH24MISS');
SELECT to_date('2026-02-30', 'YYYY-MM-DD');
SELECT to_timestamp('2026-01-31 13:00', 'YYYY-MM-DD HH:MI');
SELECT to_date('21', 'CC'); -- refused
SELECT timezone(interval '3000000 hours', timestamp '1969-12-31 23:59:59.5'); -- refused
