package org.kanjo.spring;

import java.lang.reflect.Method;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.concurrent.CompletableFuture;
import org.kanjo.Kanjo;
import org.kanjo.api.Event;
import org.kanjo.types.WalletId;
import org.springframework.aop.framework.autoproxy.AutoProxyUtils;
import org.springframework.aop.support.AopUtils;
import org.springframework.beans.factory.SmartInitializingSingleton;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.context.SmartLifecycle;
import org.springframework.core.MethodIntrospector;
import org.springframework.core.MethodIntrospector.MetadataLookup;
import org.springframework.core.annotation.AnnotatedElementUtils;
import org.springframework.core.annotation.AnnotationUtils;
import org.springframework.util.Assert;
import org.springframework.util.ReflectionUtils;

/**
 * Finds the {@link KanjoListener} methods of all beans, and starts and stops them with the
 * application context.
 */
public final class KanjoListenerRegistry implements SmartInitializingSingleton, SmartLifecycle {
  private final ConfigurableListableBeanFactory beans;
  private final Kanjo kanjo;
  private final KanjoProperties.Events settings;
  private final Map<String, ListenerWorker.Endpoint> endpoints = new TreeMap<>();
  private volatile List<ListenerWorker> workers = List.of();
  private volatile boolean isRunning;
  private CursorStore cursors;

  /** Creates the registry of the listeners in {@code beans}. */
  public KanjoListenerRegistry(ConfigurableListableBeanFactory beans, Kanjo kanjo, KanjoProperties.Events settings) {
    Assert.isTrue(settings.retryDelay().toMillis() > 0, "kanjo.events.retry-delay must be positive");
    this.beans = beans;
    this.kanjo = kanjo;
    this.settings = settings;
  }

  /** Returns the latest error of each listener that is waiting to retry, by its id. */
  public Map<String, String> failures() {
    Map<String, String> failures = new TreeMap<>();
    workers.forEach(worker -> worker.failure().ifPresent(failure -> failures.put(worker.id(), failure.toString())));
    return failures;
  }

  @Override
  public void afterSingletonsInstantiated() {
    for (String name : beans.getBeanNamesForType(Object.class, false, true)) {
      Class<?> type = AutoProxyUtils.determineTargetClass(beans, name);
      if (type != null && AnnotationUtils.isCandidateClass(type, KanjoListener.class)) {
        MetadataLookup<KanjoListener> lookup = method -> AnnotatedElementUtils.findMergedAnnotation(method, KanjoListener.class);
        MethodIntrospector.selectMethods(type, lookup).forEach((method, listener) -> register(beans.getBean(name), method, listener));
      }
    }
    if (!endpoints.isEmpty()) {
      cursors = beans.getBeanProvider(CursorStore.class).getIfAvailable();
      Assert.state(cursors != null,
          "@KanjoListener needs a place for its cursor: set kanjo.events.cursor-directory or define a CursorStore");
    }
  }

  @Override
  public synchronized void start() {
    if (!isRunning) {
      workers.forEach(worker -> worker.stop().join());
      workers = endpoints.values().stream().map(endpoint -> new ListenerWorker(endpoint, kanjo, cursors, settings.retryDelay())).toList();
      workers.forEach(ListenerWorker::start);
      isRunning = true;
    }
  }

  @Override
  public void stop() {
    stopWorkers().join();
  }

  /**
   * Lets each listener finish its current event. Spring limits the wait by
   * {@code spring.lifecycle.timeout-per-shutdown-phase}.
   */
  @Override
  public void stop(Runnable callback) {
    stopWorkers().thenRun(callback);
  }

  @Override
  public boolean isRunning() {
    return isRunning;
  }

  @Override
  public boolean isAutoStartup() {
    return settings.autoStartup();
  }

  private synchronized CompletableFuture<Void> stopWorkers() {
    isRunning = false;
    return CompletableFuture.allOf(workers.stream().map(ListenerWorker::stop).toArray(CompletableFuture<?>[]::new));
  }

  private void register(Object bean, Method method, KanjoListener listener) {
    // A result such as a future would let the cursor pass an event that has not been handled.
    boolean isHandler = List.of(method.getParameterTypes()).equals(List.of(Event.class)) && method.getReturnType() == void.class;
    Assert.state(isHandler, () -> "@KanjoListener " + method + " must return void and have one parameter of type " + Event.class.getName());
    String id = resolve(listener.id());
    String wallet = resolve(listener.wallet());
    String after = resolve(listener.after());
    Assert.state(id.matches("[\\w-]{1,64}") && !endpoints.containsKey(id),
        () -> "the @KanjoListener id '" + id + "' is invalid or used twice");
    Assert.state(after.matches("now|\\d+(-\\d+-\\d+)?"), () -> "'after' of @KanjoListener " + id + " must be 0, now or an event id");
    // Through the proxy, so that annotations such as @Transactional apply.
    Method invocable = AopUtils.selectInvocableMethod(method, bean.getClass());
    ReflectionUtils.makeAccessible(invocable);
    endpoints.put(id, new ListenerWorker.Endpoint(id, wallet.isEmpty() ? null : WalletId.parse(wallet), after,
        event -> ReflectionUtils.invokeMethod(invocable, bean, event)));
  }

  private String resolve(String value) {
    return beans.resolveEmbeddedValue(value);
  }
}
