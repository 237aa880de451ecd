package org.kanjo.spring;

import static org.springframework.util.StringUtils.hasText;

import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.util.List;
import org.kanjo.Account;
import org.kanjo.Kanjo;
import org.kanjo.KanjoBuilder;
import org.kanjo.Key;
import org.kanjo.Signer;
import org.kanjo.WebhookVerifier;
import org.kanjo.types.Access;
import org.kanjo.types.Genesis;
import org.kanjo.types.TrustPolicy;
import org.kanjo.types.UserId;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.boot.autoconfigure.condition.ConditionalOnProperty;
import org.springframework.boot.autoconfigure.condition.ConditionalOnSingleCandidate;
import org.springframework.boot.context.properties.EnableConfigurationProperties;
import org.springframework.boot.health.autoconfigure.contributor.ConditionalOnEnabledHealthIndicator;
import org.springframework.boot.io.ApplicationResourceLoader;
import org.springframework.boot.ssl.SslBundles;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.util.Assert;

/**
 * Creates the beans of the SDK from {@link KanjoProperties}. Each backs off if the application
 * defines its own.
 */
@AutoConfiguration
@EnableConfigurationProperties(KanjoProperties.class)
public final class KanjoAutoConfiguration {
  @Bean
  @ConditionalOnMissingBean
  Kanjo kanjo(KanjoProperties properties, ObjectProvider<SslBundles> bundles) throws IOException {
    String apiKey = hasText(properties.apiKey()) ? properties.apiKey() : null;
    Assert.state(apiKey == null || !hasText(properties.apiKeyFile()), "set kanjo.api-key or kanjo.api-key-file, not both");
    Assert.state(!hasText(properties.tlsCa()) || !hasText(properties.sslBundle()), "set kanjo.tls-ca or kanjo.ssl-bundle, not both");
    KanjoBuilder builder = Kanjo.builder()
        .nodes(properties.nodes())
        .apiKey(hasText(properties.apiKeyFile()) ? text(properties.apiKeyFile()) : apiKey)
        .timeout(properties.timeout())
        .submitTimeout(properties.submitTimeout())
        .validFor(properties.validFor())
        .maxBatch(properties.maxBatch())
        .trust(TrustPolicy.DEFAULT.withMinSigners(properties.trust().minSigners()).withMinExecutors(properties.trust().minExecutors()));
    if (hasText(properties.genesis())) {
      builder.genesis(Genesis.CODEC.parse(text(properties.genesis())));
    }
    if (hasText(properties.tlsCa())) {
      builder.tlsCa(text(properties.tlsCa()));
    }
    if (hasText(properties.sslBundle())) {
      builder.tls(bundles.getObject().getBundle(properties.sslBundle()).createSslContext());
    }
    return builder.connect();
  }

  @Bean
  @ConditionalOnMissingBean
  @ConditionalOnProperty("kanjo.key-file")
  Signer kanjoSigner(KanjoProperties properties) throws IOException {
    return Key.fromJson(text(properties.keyFile()), properties.passphrase());
  }

  @Bean
  @ConditionalOnMissingBean
  @ConditionalOnSingleCandidate(Signer.class)
  Account kanjoAccount(Kanjo kanjo, Signer signer, KanjoProperties properties) {
    var access = new Access.Single(signer.publicKey());
    return hasText(properties.user()) ? kanjo.account(UserId.parse(properties.user()), access, List.of(signer)) : kanjo.account(signer);
  }

  @Bean
  @ConditionalOnMissingBean
  KanjoTemplate kanjoTemplate(Kanjo kanjo, ObjectProvider<Account> account) {
    return new KanjoTemplate(kanjo, account.getIfUnique());
  }

  @Bean
  @ConditionalOnMissingBean
  @ConditionalOnProperty("kanjo.webhook-secret-file")
  WebhookVerifier kanjoWebhookVerifier(KanjoProperties properties) throws IOException {
    return new WebhookVerifier(text(properties.webhookSecretFile()));
  }

  @Bean
  @ConditionalOnMissingBean
  @ConditionalOnProperty("kanjo.events.cursor-directory")
  CursorStore kanjoCursorStore(KanjoProperties properties) {
    return new FileCursorStore(properties.events().cursorDirectory().toPath());
  }

  @Bean
  @ConditionalOnMissingBean
  KanjoListenerRegistry kanjoListenerRegistry(ConfigurableListableBeanFactory beans, Kanjo kanjo, KanjoProperties properties) {
    return new KanjoListenerRegistry(beans, kanjo, properties.events());
  }

  private static String text(String location) throws IOException {
    return ApplicationResourceLoader.get().getResource(location).getContentAsString(StandardCharsets.UTF_8).strip();
  }

  @Configuration(proxyBeanMethods = false)
  @ConditionalOnClass(ConditionalOnEnabledHealthIndicator.class)
  static class HealthConfiguration {
    @Bean
    @ConditionalOnEnabledHealthIndicator("kanjo")
    @ConditionalOnMissingBean(name = "kanjoHealthIndicator")
    KanjoHealthIndicator kanjoHealthIndicator(Kanjo kanjo, KanjoListenerRegistry listeners) {
      return new KanjoHealthIndicator(kanjo, listeners);
    }
  }
}
