package org.kanjo;

import java.time.LocalDate;
import java.time.YearMonth;
import java.time.ZoneId;
import java.time.ZoneOffset;

/**
 * Whole days in a time zone, from the start of {@code from} to the end of {@code to}.
 *
 * @param from the first date
 * @param to the last date
 * @param zone an IANA time zone, such as Asia/Tokyo
 */
public record DateRange(LocalDate from, LocalDate to, ZoneId zone) {
  /** Checks the order of the dates. */
  public DateRange {
    InvalidArgumentException.check(!to.isBefore(from), "the last date is before the first");
  }

  /** Returns the days of a month. */
  public static DateRange of(YearMonth month, ZoneId zone) {
    return new DateRange(month.atDay(1), month.atEndOfMonth(), zone);
  }

  long fromMs() {
    return Math.max(0, from.atStartOfDay(zone).toInstant().toEpochMilli());
  }

  /** Returns the first millisecond after the range. */
  long toMs() {
    return to.plusDays(1).atStartOfDay(zone).toInstant().toEpochMilli();
  }

  /** Returns the IANA name of a zone; that of {@link ZoneOffset#UTC} is "Z" in Java. */
  static String name(ZoneId zone) {
    return zone.equals(ZoneOffset.UTC) ? "UTC" : zone.getId();
  }
}
