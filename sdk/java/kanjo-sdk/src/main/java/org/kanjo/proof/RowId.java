package org.kanjo.proof;

import java.io.ByteArrayOutputStream;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.util.Arrays;
import java.util.stream.Stream;
import org.kanjo.codec.Codecs;
import org.kanjo.types.*;

/**
 * The table and key of a row, as section 6 of {@code spec/format.md} defines them.
 *
 * @param table the table
 * @param key the key
 */
public record RowId(Table table, Hash key) {
  private static final String ITEM = "kanjo/item/1";
  private static final String EVM_KEY = "kanjo/evm-key/1";

  /** Returns the row of a table whose key is an id, such as a wallet or a pending payment. */
  public static RowId of(Table table, Id id) {
    return padded(table, id.toArray());
  }

  /** Returns the row of a token. */
  public static RowId token(long token) {
    return padded(Table.TOKENS, bigEndian(token, 4));
  }

  /** Returns the row of a wallet's balance in a token. */
  public static RowId balance(WalletId wallet, long token) {
    return padded(Table.WALLET_STATES, wallet.toArray(), bigEndian(token, 4));
  }

  /** Returns the row of a contract's storage slot. */
  public static RowId storage(Address contract, Hash slot) {
    byte[] prefix = Arrays.copyOf(Hash.tagged(EVM_KEY, contract.toArray()).toArray(), 16);
    return padded(Table.EVM_STORAGE, prefix, Hash.tagged(EVM_KEY, slot.toArray()).toArray());
  }

  /** Returns the row of a transfer over a bridge. */
  public static RowId bridgeTransfer(BridgeId bridge, BridgeDirection direction, long sequence) {
    return padded(Table.BRIDGE_TRANSFERS, bridge.toArray(), BridgeDirection.CODEC.encode(direction), bigEndian(sequence, 8));
  }

  /**
   * Returns the row of which {@code record} is a version.
   *
   * @throws ProofException with the code {@code wrong_record} for a transaction's record, which is
   *     in no table
   */
  public static RowId of(LedgerRecord record) {
    return RowVersion.of(record).row();
  }

  /** Returns the partition: the top six bits of the key. */
  public int partition() {
    return (key.toArray()[0] & 0xff) >> 2;
  }

  static Links links(LedgerRecord record) {
    return RowVersion.of(record).links();
  }

  // The generated RowVersion calls these for the keys that are not a concatenation of fields.

  static byte[] computedKey(AuthorityRecord it) {
    return join(scope(it.scope()), Role.CODEC.encode(it.role()));
  }

  static byte[] computedKey(FreezeRecord it) {
    return join(idThenKind(FreezeTarget.CODEC.encode(it.target())), bigEndian(it.token(), 4));
  }

  static byte[] computedKey(ReversalRecord it) {
    return Hash.tagged(ITEM, it.original().toArray(), utf8("reversal"), bigEndian(it.token(), 4)).toArray();
  }

  static byte[] computedKey(AttributeRecord it) {
    return join(it.user().toArray(), Hash.tagged(ITEM, utf8("attribute"), utf8(it.name())).toArray());
  }

  static byte[] computedKey(NettingLimit it) {
    byte[] to = Arrays.copyOf(Codecs.option(WalletId.CODEC).encode(it.to()), 17);
    return Hash.tagged(ITEM, it.from().toArray(), utf8("netting limit"), bigEndian(it.token(), 4), to).toArray();
  }

  static byte[] computedKey(LabelRecord it) {
    return idThenKind(LabelSubject.CODEC.encode(it.subject()));
  }

  static byte[] computedKey(ExternalIdRecord it) {
    Hash digest = Hash.tagged("kanjo/ext-id/1", Arrays.copyOf(LabelSubject.CODEC.encode(it.subject()), 1), utf8(it.externalId()));
    return join(Arrays.copyOf(digest.toArray(), 16), it.namespace().toArray());
  }

  static byte[] computedKey(RefundRecord it) {
    return join(Arrays.copyOf(it.payment().transaction().toArray(), 28), bigEndian(it.payment().posting(), 4));
  }

  static byte[] computedKey(BindingRecord it) {
    return join(Arrays.copyOf(it.client().toArray(), 12), it.owner().toArray(), bigEndian(it.token(), 4));
  }

  static byte[] computedKey(CategoryRecord it) {
    return join(bigEndian(it.token(), 4), Arrays.copyOf(Hash.tagged(ITEM, utf8("category"), utf8(it.category())).toArray(), 16));
  }

  static byte[] computedKey(CloseRecord it) {
    return join(bigEndian(it.token(), 4), bigEndian(Codecs.U32.decode(Codecs.DATE.encode(it.through())), 4));
  }

  static byte[] computedKey(EvmAccountRecord it) {
    return Hash.tagged(EVM_KEY, it.address().toArray()).toArray();
  }

  static byte[] computedKey(EvmStorageRecord it) {
    return storage(it.address(), it.slot()).key.toArray();
  }

  private static byte[] scope(Scope scope) {
    return scope instanceof Scope.Token token ? Arrays.copyOf(bigEndian(token.value(), 4), 5) : idThenKind(Scope.CODEC.encode(scope));
  }

  /**
   * Converts an encoded variant to the first 16 bytes of its content, padded with zeros, and then
   * its number.
   */
  private static byte[] idThenKind(byte[] variant) {
    byte[] key = Arrays.copyOfRange(variant, 1, 18);
    key[16] = variant[0];
    return key;
  }

  /** Joins the parts, and pads or truncates them to 32 bytes. */
  static RowId padded(Table table, byte[]... parts) {
    return new RowId(table, new Hash(Arrays.copyOf(join(parts), 32)));
  }

  private static byte[] join(byte[]... parts) {
    var joined = new ByteArrayOutputStream();
    Stream.of(parts).forEach(joined::writeBytes);
    return joined.toByteArray();
  }

  static byte[] bigEndian(long value, int width) {
    return Arrays.copyOfRange(ByteBuffer.allocate(8).putLong(value).array(), 8 - width, 8);
  }

  private static byte[] utf8(String text) {
    return text.getBytes(StandardCharsets.UTF_8);
  }
}
