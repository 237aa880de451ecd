package org.kanjo;

import org.kanjo.api.OrderView;

/** An order was not paid, and its money and goods are back. The code is the bank's reason. */
public final class OrderReturnedException extends KanjoException {
  private final transient OrderView order;

  OrderReturnedException(OrderView order) {
    super(String.valueOf(order.result()), "order " + order.id() + " was returned: " + order.result(), null);
    this.order = order;
  }

  /** Returns the order. */
  public OrderView order() {
    return order;
  }
}
