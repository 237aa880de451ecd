package org.kanjo.types;

import com.fasterxml.jackson.annotation.JsonCreator;
import com.fasterxml.jackson.annotation.JsonValue;
import java.util.regex.Pattern;
import org.kanjo.codec.Codec;
import org.kanjo.codec.CodecException;
import org.kanjo.codec.Codecs;

/**
 * The id of a payment. Its text form is the transaction id, a hyphen and the posting's number.
 *
 * @param transaction the id of the transaction that made the payment
 * @param posting the number of the payment among that transaction's postings
 */
public record PaymentId(Hash transaction, long posting) {
  private static final Pattern TEXT = Pattern.compile("(\\p{XDigit}{64})-(0|[1-9][0-9]{0,9})");

  public static final Codec<PaymentId> CODEC = Codecs.dependent(Hash.CODEC, transaction -> Codecs.U32, PaymentId::new,
      PaymentId::transaction, PaymentId::posting).withText(PaymentId::parse);

  /** Parses the text form. */
  @JsonCreator
  public static PaymentId parse(String text) {
    var parts = TEXT.matcher(text);
    if (!parts.matches()) {
      throw new CodecException("a payment id is a transaction id, a hyphen and a number");
    }
    return new PaymentId(Hash.parse(parts.group(1)), Long.parseLong(parts.group(2)));
  }

  @JsonValue
  @Override
  public String toString() {
    return transaction + "-" + posting;
  }
}
