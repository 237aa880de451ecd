package org.kanjo.test;

import java.util.List;
import org.springframework.beans.factory.support.DefaultSingletonBeanRegistry;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.core.env.MapPropertySource;
import org.springframework.test.context.ContextConfigurationAttributes;
import org.springframework.test.context.ContextCustomizer;
import org.springframework.test.context.ContextCustomizerFactory;
import org.springframework.test.context.MergedContextConfiguration;
import org.springframework.test.context.TestContextAnnotationUtils;

/** Gives the context of a {@link KanjoTest} its node. */
final class KanjoTestCustomizerFactory implements ContextCustomizerFactory {
  private static final String BEAN = "kanjoDevNode";

  @Override
  public ContextCustomizer createContextCustomizer(Class<?> testClass, List<ContextConfigurationAttributes> configuration) {
    return TestContextAnnotationUtils.hasAnnotation(testClass, KanjoTest.class) ? new Customizer() : null;
  }

  /** A record, because equal customizers let test classes share a context. */
  private record Customizer() implements ContextCustomizer {
    @Override
    public void customizeContext(ConfigurableApplicationContext context, MergedContextConfiguration configuration) {
      var node = DevNode.start(context.getEnvironment().getProperty("kanjo.test.binary", DevNode.defaultBinary()));
      var beans = (DefaultSingletonBeanRegistry) context.getBeanFactory();
      beans.registerSingleton(BEAN, node);
      // Registered first, so it is destroyed after the beans that use it.
      beans.registerDisposableBean(BEAN, node::close);
      context.getEnvironment().getPropertySources().addFirst(new MapPropertySource(BEAN, node.properties()));
    }
  }
}
