package org.kanjo.types;

import java.nio.charset.StandardCharsets;
import java.util.Arrays;
import org.kanjo.codec.Codecs;

/** Derives ids and hashes as section 2 of {@code spec/format.md} defines them. */
public final class Ids {
  private static final int PARTITION_BITS = 0xfc;

  private Ids() {}

  /** Returns the chain id of a ledger. */
  public static Hash chain(Genesis genesis) {
    return Hash.tagged("kanjo/genesis/1", Genesis.CODEC.encode(genesis));
  }

  /** Returns the id of the user who registers with these keys; {@code number} is normally 0. */
  public static UserId user(Hash chain, Access access, long number) {
    return new UserId(half(Hash.tagged("kanjo/user-id/1", chain.toArray(), Codecs.WIDE_U64.encode(number), Access.CODEC.encode(access))));
  }

  /** Returns the id of a user's wallet. The first has the number 0. */
  public static WalletId wallet(Hash chain, UserId owner, long number) {
    byte[] id = half(Hash.tagged("kanjo/wallet/1", chain.toArray(), owner.toArray(), Codecs.WIDE_U64.encode(number)));
    id[0] = (byte) (owner.toArray()[0] & PARTITION_BITS | id[0] & ~PARTITION_BITS);
    return new WalletId(id);
  }

  /** Returns the id of a transaction, which is the digest that its authors sign. */
  public static Hash transaction(TransactionBody body) {
    return Hash.tagged("kanjo/tx-id/v1", TransactionBody.CODEC.encode(body));
  }

  /** Returns the hash of a transaction's signatures. */
  public static Hash witness(SignedTransaction transaction) {
    return Hash.tagged("kanjo/witness/1", Codecs.list(KeySignature.CODEC).encode(transaction.signatures()));
  }

  /**
   * Returns the bytes of the id of an item that an operation creates; {@code prefix} is such as
   * {@link PendingId#PREFIX}.
   */
  public static byte[] item(String prefix, Hash transaction, long operation, long part) {
    byte[] kind = prefix.getBytes(StandardCharsets.US_ASCII);
    return half(Hash.tagged("kanjo/item/1", transaction.toArray(), kind, Codecs.U32.encode(operation), Codecs.U32.encode(part)));
  }

  /** Returns the id of the light client that the ledger {@code host} keeps of {@code peer}. */
  public static ClientId client(Hash host, Hash peer) {
    byte[] kind = "zone client".getBytes(StandardCharsets.US_ASCII);
    return new ClientId(half(Hash.tagged("kanjo/item/1", host.toArray(), kind, peer.toArray())));
  }

  /** Returns the id that a user of the {@code financial} zone has in every business zone. */
  public static UserId mirrorUser(Hash financial, UserId user) {
    return new UserId(half(Hash.tagged("kanjo/mirror/1", financial.toArray(), user.toArray())));
  }

  /** Returns the id of the bridge with this name. */
  public static BridgeId bridge(Hash chain, String name) {
    return new BridgeId(half(Hash.tagged("kanjo/item/1", chain.toArray(), ("bridge" + name).getBytes(StandardCharsets.UTF_8))));
  }

  /** Returns the commitment to a personal attribute, for {@link Operation.SetAttribute}. */
  public static Hash attribute(Hash salt, String name, byte[] value) {
    byte[] text = name.getBytes(StandardCharsets.UTF_8);
    return Hash.tagged("kanjo/attrib/1", salt.toArray(), Codecs.U64.encode((long) text.length), text, value);
  }

  /** Returns the hash of a record. */
  public static Hash record(LedgerRecord record) {
    return Hash.tagged("kanjo/record/1", LedgerRecord.CODEC.encode(record));
  }

  /** Returns the hash of a receipt. */
  public static Hash receipt(Receipt receipt) {
    return Hash.tagged("kanjo/receipt/1", Receipt.CODEC.encode(receipt));
  }

  /** Returns the hash of a block header. */
  public static Hash header(Header header) {
    return Hash.tagged("kanjo/header/1", Header.CODEC.encode(header));
  }

  private static byte[] half(Hash digest) {
    return Arrays.copyOf(digest.toArray(), 16);
  }
}
