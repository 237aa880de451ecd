package org.kanjo.spring;

import java.lang.annotation.Documented;
import java.lang.annotation.ElementType;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.lang.annotation.Target;

/**
 * Marks a bean's method, with one {@link org.kanjo.api.Event} parameter, as a listener for the
 * ledger's events.
 *
 * <ul>
 *   <li>Each listener has a thread, and gets the events one at a time, in the ledger's order.
 *   <li>Delivery is at least once. The listener's place is saved in the {@link CursorStore} every
 *       second and at shutdown, so the last events can repeat after a crash.
 *   <li>No event is skipped. If the method throws, the exception is logged and the same event is
 *       delivered again after {@code kanjo.events.retry-delay}. Catch the exception to skip it.
 *   <li>Every instance of an application runs its listeners; they do not share the work.
 * </ul>
 */
@Documented
@Target(ElementType.METHOD)
@Retention(RetentionPolicy.RUNTIME)
public @interface KanjoListener {
  /**
   * The name of the listener's cursor: unique, and 1 to 64 letters, digits, hyphens and
   * underscores.
   */
  String id();

  /** The id of the only wallet whose events are wanted, or a property placeholder. Default: all. */
  String wallet() default "";

  /**
   * Where to start while there is no saved cursor: {@code 0} for the first event, {@code now}, or
   * after an event id.
   */
  String after() default "0";
}
