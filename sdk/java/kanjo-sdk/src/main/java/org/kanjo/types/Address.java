package org.kanjo.types;

import com.fasterxml.jackson.annotation.JsonCreator;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.util.Arrays;
import java.util.HexFormat;
import java.util.Locale;
import java.util.stream.IntStream;
import org.bouncycastle.jcajce.provider.digest.Keccak;
import org.kanjo.codec.Codec;
import org.kanjo.codec.CodecException;
import org.kanjo.codec.Codecs;

/** An EVM address. Its text form is {@code 0x} and 40 hexadecimal digits. */
public final class Address extends Bytes {
  public static final Codec<Address> CODEC = Codecs.bytes(20).map(it -> new Address(it.toArray()), it -> it).withText(Address::parse);
  private static final int WALLET_PREFIX = 0x6b6a7731;
  private static final int TOKEN_PREFIX = 0x6b6a7431;

  /** Copies 20 bytes. */
  public Address(byte[] bytes) {
    super(bytes, 20);
  }

  /** Parses the text form. If it is in mixed case, it must have its EIP-55 checksum. */
  @JsonCreator
  public static Address parse(String text) {
    if (!text.startsWith("0x")) {
      throw new CodecException("an address must start with 0x");
    }
    var address = new Address(Bytes.parse(text.substring(2)).toArray());
    if (!passesChecksum(text.substring(2))) {
      throw new CodecException("the address has a wrong EIP-55 checksum (mistyped?)");
    }
    return address;
  }

  private static boolean passesChecksum(String digits) {
    String lower = digits.toLowerCase(Locale.ROOT);
    String upper = digits.toUpperCase(Locale.ROOT);
    if (digits.equals(lower) || digits.equals(upper)) {
      return true;
    }
    String hash = HexFormat.of().formatHex(new Keccak.Digest256().digest(lower.getBytes(StandardCharsets.US_ASCII)));
    return IntStream.range(0, digits.length()).allMatch(at -> digits.charAt(at) == (hash.charAt(at) >= '8' ? upper : lower).charAt(at));
  }

  /** Returns the address of a wallet, unless it belongs to a contract or an Ethereum key. */
  public static Address ofWallet(WalletId wallet) {
    return new Address(ByteBuffer.allocate(20).putInt(WALLET_PREFIX).put(wallet.toArray()).array());
  }

  /** Returns the address at which the token with this number is an ERC-20 and ERC-223 contract. */
  public static Address ofToken(long token) {
    return new Address(ByteBuffer.allocate(20).putInt(TOKEN_PREFIX).putLong(12, token).array());
  }

  /** Returns the wallet that holds this address's money, whether or not it exists. */
  public WalletId wallet(Hash chain) {
    if (ByteBuffer.wrap(toArray()).getInt() == WALLET_PREFIX) {
      return new WalletId(Arrays.copyOfRange(toArray(), 4, 20));
    }
    return Ids.wallet(chain, Ids.user(chain, new Access.Single(new PublicKey(PublicKey.Kind.ADDRESS, new Bytes(toArray()))), 0), 0);
  }

  @Override
  public String toString() {
    return "0x" + super.toString();
  }
}
