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
    return version(record).row;
  }

  /** Returns the partition: the top six bits of the key. */
  public int partition() {
    return (key.toArray()[0] & 0xff) >> 2;
  }

  static Links links(LedgerRecord record) {
    return version(record).links;
  }

  private record Version(RowId row, Links links) {}

  private static Version version(LedgerRecord record) {
    if (record instanceof UserRecord it) {
      return new Version(of(Table.USERS, it.id()), new Links(it.version(), it.previous(), it.transaction()));
    } else if (record instanceof WalletRecord it) {
      return new Version(of(Table.WALLETS, it.id()), new Links(it.version(), it.previous(), it.transaction()));
    } else if (record instanceof TokenRecord it) {
      return new Version(token(it.id()), new Links(it.version(), it.previous(), it.transaction()));
    } else if (record instanceof WalletStateRecord it) {
      return new Version(balance(it.wallet(), it.token()), new Links(it.version(), it.previous(), it.transaction()));
    } else if (record instanceof PendingRecord it) {
      return new Version(of(Table.PENDING_PAYMENTS, it.id()), it.links());
    } else if (record instanceof BundleRecord it) {
      return new Version(of(Table.BUNDLES, it.id()), it.links());
    } else if (record instanceof ScheduleRecord it) {
      return new Version(of(Table.SCHEDULES, it.id()), it.links());
    } else if (record instanceof AuthorityRecord it) {
      return new Version(padded(Table.AUTHORITIES, scope(it.scope()), Role.CODEC.encode(it.role())), it.links());
    } else if (record instanceof ActionRecord it) {
      return new Version(of(Table.ACTIONS, it.id()), it.links());
    } else if (record instanceof TermsRecord it) {
      return new Version(new RowId(Table.TERMS, balance(it.wallet(), it.token()).key), it.links());
    } else if (record instanceof FreezeRecord it) {
      return new Version(padded(Table.FREEZES, idThenKind(FreezeTarget.CODEC.encode(it.target())), bigEndian(it.token(), 4)), it.links());
    } else if (record instanceof ReversalRecord it) {
      Hash key = Hash.tagged(ITEM, it.original().toArray(), utf8("reversal"), bigEndian(it.token(), 4));
      return new Version(new RowId(Table.REVERSALS, key), it.links());
    } else if (record instanceof ClaimRecord it) {
      return new Version(of(Table.CLAIMS, it.id()), it.links());
    } else if (record instanceof AttributeRecord it) {
      return new Version(padded(Table.ATTRIBUTES, it.user().toArray(), Hash.tagged(ITEM, utf8("attribute"), utf8(it.name())).toArray()),
          it.links());
    } else if (record instanceof Membership it) {
      return new Version(padded(Table.MEMBERSHIPS, bigEndian(it.epoch(), 8)), it.links());
    } else if (record instanceof RelationRecord it) {
      return new Version(padded(Table.RELATIONS, bigEndian(it.number(), 4)), it.links());
    } else if (record instanceof RowRecord it) {
      return new Version(new RowId(Table.ROWS, it.key()), it.links());
    } else if (record instanceof NettingRecord it) {
      return new Version(of(Table.NETTINGS, it.id()), it.links());
    } else if (record instanceof NettingAccount it) {
      return new Version(padded(Table.NETTING_ACCOUNTS, it.netting().toArray(), bigEndian(it.number(), 2)), it.links());
    } else if (record instanceof NettingLimit it) {
      byte[] to = Arrays.copyOf(Codecs.option(WalletId.CODEC).encode(it.to()), 17);
      Hash key = Hash.tagged(ITEM, it.from().toArray(), utf8("netting limit"), bigEndian(it.token(), 4), to);
      return new Version(new RowId(Table.NETTING_LIMITS, key), it.links());
    } else if (record instanceof QuotaRecord it) {
      return new Version(of(Table.QUOTAS, it.user()), it.links());
    } else if (record instanceof SuspensionRecord it) {
      return new Version(of(Table.SUSPENSIONS, it.user()), it.links());
    } else if (record instanceof LabelRecord it) {
      return new Version(padded(Table.LABELS, idThenKind(LabelSubject.CODEC.encode(it.subject()))), it.links());
    } else if (record instanceof ExternalIdRecord it) {
      Hash digest = Hash.tagged("kanjo/ext-id/1", Arrays.copyOf(LabelSubject.CODEC.encode(it.subject()), 1), utf8(it.externalId()));
      return new Version(padded(Table.EXTERNAL_IDS, Arrays.copyOf(digest.toArray(), 16), it.namespace().toArray()), it.links());
    } else if (record instanceof RefundRecord it) {
      byte[] transaction = Arrays.copyOf(it.payment().transaction().toArray(), 28);
      return new Version(padded(Table.REFUNDS, transaction, bigEndian(it.payment().posting(), 4)), it.links());
    } else if (record instanceof ClosureRecord it) {
      return new Version(of(Table.CLOSURES, it.wallet()), it.links());
    } else if (record instanceof ClientRecord it) {
      return new Version(of(Table.ZONE_CLIENTS, it.id()), it.links());
    } else if (record instanceof PacketRecord it) {
      return new Version(padded(Table.ZONE_PACKETS, it.packet().sourceClient().toArray(), bigEndian(it.slot(), 4)), it.links());
    } else if (record instanceof PacketReceipt it) {
      return new Version(padded(Table.ZONE_RECEIPTS, it.packet().destinationClient().toArray(), bigEndian(it.slot(), 4)), it.links());
    } else if (record instanceof ZonePermitRecord it) {
      return new Version(padded(Table.ZONE_PERMITS, it.client().toArray(), bigEndian(it.token(), 4)), it.links());
    } else if (record instanceof BindingRecord it) {
      byte[] client = Arrays.copyOf(it.client().toArray(), 12);
      return new Version(padded(Table.BINDINGS, client, it.owner().toArray(), bigEndian(it.token(), 4)), it.links());
    } else if (record instanceof MirrorTokenRecord it) {
      return new Version(padded(Table.MIRROR_TOKENS, bigEndian(it.token(), 4)), it.links());
    } else if (record instanceof MirrorRecord it) {
      return new Version(of(Table.MIRRORS, it.user()), it.links());
    } else if (record instanceof EvmAccountRecord it) {
      return new Version(new RowId(Table.EVM_ACCOUNTS, Hash.tagged(EVM_KEY, it.address().toArray())), it.links());
    } else if (record instanceof EvmCodeRecord it) {
      return new Version(new RowId(Table.EVM_CODE, it.codeHash()), it.links());
    } else if (record instanceof EvmStorageRecord it) {
      return new Version(storage(it.address(), it.slot()), it.links());
    } else if (record instanceof EvmReceiptRecord it) {
      return new Version(new RowId(Table.EVM_RECEIPTS, it.hash()), it.links());
    } else if (record instanceof BridgeRecord it) {
      return new Version(of(Table.BRIDGES, it.id()), it.links());
    } else if (record instanceof BridgeTokenRecord it) {
      return new Version(padded(Table.BRIDGE_TOKENS, it.bridge().toArray(), bigEndian(it.token(), 4)), it.links());
    } else if (record instanceof BridgeTransferRecord it) {
      return new Version(bridgeTransfer(it.bridge(), it.direction(), it.sequence()), it.links());
    }
    throw new ProofException("wrong_record", "the record is not a row of a table");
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
  private static RowId padded(Table table, byte[]... parts) {
    var key = new ByteArrayOutputStream();
    Stream.of(parts).forEach(key::writeBytes);
    return new RowId(table, new Hash(Arrays.copyOf(key.toByteArray(), 32)));
  }

  private static byte[] bigEndian(long value, int width) {
    return Arrays.copyOfRange(ByteBuffer.allocate(8).putLong(value).array(), 8 - width, 8);
  }

  private static byte[] utf8(String text) {
    return text.getBytes(StandardCharsets.UTF_8);
  }
}
