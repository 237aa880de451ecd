/**
 * Spring Boot support: set the {@code kanjo.*} properties, and inject
 * {@link org.kanjo.spring.KanjoTemplate}.
 */
package org.kanjo.spring;
