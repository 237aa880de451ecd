package org.kanjo.test;

import java.lang.annotation.Documented;
import java.lang.annotation.ElementType;
import java.lang.annotation.Inherited;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.lang.annotation.Target;

/**
 * Starts a real {@code kanjo dev} node with a new ledger for a Spring test. Use it together with
 * {@code @SpringBootTest}.
 *
 * <p>The {@code kanjo.*} properties point to the node, and the application signs as its operator,
 * who issues JPY and VSM. The bean {@link DevNode} gives access to it. The node lives as long as
 * the application context, so test classes that share a context share a ledger.
 *
 * <p>The binary is the property {@code kanjo.test.binary}, the environment variable
 * {@code KANJO_BINARY}, or {@code kanjo} on the {@code PATH}.
 */
@Documented
@Inherited
@Target(ElementType.TYPE)
@Retention(RetentionPolicy.RUNTIME)
public @interface KanjoTest {}
