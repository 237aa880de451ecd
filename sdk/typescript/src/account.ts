/** A user with its signers, and a shortcut for each transaction of one operation. */

import { bytesToHex, randomBytes, utf8ToBytes } from "@noble/hashes/utils.js";
import type * as args from "./arguments.js";
import type { Submit } from "./arguments.js";
import { dueAccruals } from "./books.js";
import { parseAccess, TransactionBuilder } from "./builder.js";
import type { Kanjo } from "./client.js";
import { encode, parseField, string, u64 } from "./codec.js";
import { ApiError, InvalidArgumentError, refuseSurplusArguments, refuseUnknown } from "./errors.js";
import { digest, userId, walletId } from "./ids.js";
import type { Signer } from "./key.js";
import { type Access, type ChainId, type PendingId, PublicKey, type ScheduleId, UserId, WalletId } from "./ledger.js";
import { AccrualPage, type PaymentRequestId, type PublishedName } from "./ledger.js";
import { PlainShortcuts } from "./plain-operations.js";
import type { Receipt } from "./transaction.js";

export interface AccountOptions {
  /** Default: the user that was registered with these keys. Needed after a key rotation. */
  user?: UserId;
  /** The user's current keys and threshold. Needed if it has several keys. */
  access?: Access;
  /** The wallet that pays unless `from` is given. Default: the user's wallet number 0. */
  wallet?: WalletId;
}

const PAYEE_NAME = "payee_name";
/** The names that a node accepts. Committing to another would withdraw the user's present name. */
const VALID_NAME =
  /^(?=.*[\p{Alphabetic}\p{N}])(?!\s)[^\p{Cc}\p{Cs}\xad\u034f\u061c\u115f\u1160\u180e\u200b\u200e\u200f\u2028-\u202e\u2060-\u206f\u2800\u3164\ufeff\uffa0\u{e0000}-\u{e007f}]{1,140}(?<!\s)$/u;

/**
 * A user for whom this process can sign. Each method submits one transaction and resolves once it
 * is final. {@link TransactionBuilder} describes the operations, and {@link Kanjo.submit} the
 * errors.
 */
export class Account extends PlainShortcuts {
  readonly user: UserId;
  readonly wallet: WalletId;
  /**
   * @internal As many signers as the threshold, each with the position of its key, in ascending
   * order.
   */
  readonly signers: [number, Signer][];
  /** @internal */
  readonly keyCount: number;
  /** @internal */
  readonly access: Access;
  /** The ledger of this account. */
  readonly chain: ChainId;
  readonly #kanjo: Kanjo;

  /** @internal */
  constructor(kanjo: Kanjo, signers: readonly Signer[], { user, access: given, wallet, ...rest }: AccountOptions) {
    super();
    refuseUnknown(rest);
    const own = signers.map((signer) => parseField("signer.publicKey", PublicKey, signer?.publicKey));
    if (!given && own.length !== 1) throw new InvalidArgumentError("access", "needed unless there is one signer");
    const access = parseAccess(given ?? { single: own[0]! });
    const { keys, threshold } = "shared" in access ? access.shared : { keys: [access.single], threshold: 1 };
    const available = keys.flatMap((key, position): [number, Signer][] =>
      own.includes(key) ? [[position, signers[own.indexOf(key)]!]] : [],
    );
    if (available.length < threshold)
      throw new InvalidArgumentError("signers", `${threshold} of the user's keys must sign`);
    [this.#kanjo, this.signers, this.keyCount] = [kanjo, available.slice(0, threshold), keys.length];
    [this.access, this.chain] = [access, kanjo.chain];
    this.user = user === undefined ? userId(kanjo.chain, access) : parseField("user", UserId, user);
    this.wallet = wallet === undefined ? walletId(kanjo.chain, this.user) : parseField("wallet", WalletId, wallet);
  }

  /** Starts a transaction of several operations. */
  transaction(options: args.SubmitOptions = {}): TransactionBuilder {
    return new TransactionBuilder(this.#kanjo, this, options);
  }

  /** Registers a user with one key and a wallet, and returns its account. Store the key first. */
  async createUser(options: Submit<{ key: Signer } & args.Label>): Promise<Account> {
    const { key, externalId, category, metadata, idempotencyKey, signal, ...rest } = options;
    refuseUnknown(rest);
    const account = this.#kanjo.account(key);
    const user = { access: { single: key.publicKey }, externalId, category, metadata };
    await this.transaction({ idempotencyKey, signal }).createUser(user).submit();
    return account;
  }

  /** Creates a further wallet. */
  async createWallet({
    idempotencyKey,
    signal,
    ...wallet
  }: Submit<args.CreateWallet>): Promise<Receipt & { walletId: WalletId }> {
    const receipt = await this.transaction({ idempotencyKey, signal }).createWallet(wallet).submit();
    return { ...receipt, walletId: receipt.created[0]!.id };
  }

  /** Pays. The receipt's `id` identifies the payment for a refund. */
  pay({ idempotencyKey, signal, ...payment }: Submit<args.Pay>): Promise<Receipt> {
    return this.transaction({ idempotencyKey, signal }).pay(payment).submit();
  }

  /** Pays several wallets at once. */
  split({ idempotencyKey, signal, ...split }: Submit<args.Split>): Promise<Receipt> {
    return this.transaction({ idempotencyKey, signal }).split(split).submit();
  }

  /** Asks for a payment. Whoever knows the `requestId` can pay it, once. */
  override async requestPayment(
    request: Submit<args.RequestPayment>,
  ): Promise<Receipt & { requestId: PaymentRequestId }> {
    const receipt = await super.requestPayment(request);
    return { ...receipt, requestId: receipt.created[0]!.id };
  }

  /** Pays a payment request. */
  payRequest({ idempotencyKey, signal, ...payment }: Submit<args.PayRequest>): Promise<Receipt> {
    return this.transaction({ idempotencyKey, signal }).payRequest(payment).submit();
  }

  /**
   * Registers the name that payers see for a user, as its sponsor: it commits to the name on the
   * ledger, and then gives it to the nodes. Repeat the call if it fails, and after a restore.
   */
  async attestPayeeName({ user, name, signal, ...rest }: args.AttestPayeeName): Promise<PublishedName> {
    refuseUnknown(rest);
    if (!VALID_NAME.test(parseField("name", string, name)))
      throw new InvalidArgumentError(
        "name",
        "expected 1 to 140 visible characters, with a letter or digit and no space at either end",
      );
    if (!(await this.#mayAttest(parseField("user", UserId, user), { signal })))
      throw new InvalidArgumentError("user", "only its sponsor attests a user's name, and only an operator its own");
    const salt = bytesToHex(randomBytes(32));
    const commitment = digest("kanjo/attrib/1", salt, encode(u64, PAYEE_NAME.length), utf8ToBytes(PAYEE_NAME + name));
    await this.transaction({ signal }).add({ type: "set_attribute", user, name: PAYEE_NAME, commitment }).submit();
    return this.#kanjo.publishPayeeName({ user, name, salt }, { signal });
  }

  /** The ledger lets a user overwrite its sponsor's commitment, which would withdraw the name. */
  async #mayAttest(user: UserId, options: args.Cancellable): Promise<boolean> {
    const { chain, genesis } = this.#kanjo;
    if (user === this.user)
      return genesis.users.some((it) => genesis.rules.operators.includes(it.name) && userId(chain, it.access) === user);
    try {
      const { record } = (await this.#kanjo.user(user, options)).current;
      return record.table === "user" && record.sponsor === this.user;
    } catch (error) {
      // If the API key cannot read the user, the ledger still refuses all but its sponsor.
      if (error instanceof ApiError && [403, 404].includes(error.status)) return true;
      throw error;
    }
  }

  /** Reserves funds, which the receiver can capture or release until they expire. */
  override async hold(hold: Submit<args.Hold>): Promise<Receipt & { holdId: PendingId }> {
    const receipt = await super.hold(hold);
    return { ...receipt, holdId: receipt.created[0]!.id };
  }

  /** Sets more money aside for a hold, as its payer. */
  increaseHold({ idempotencyKey, signal, ...change }: Submit<args.ChangeHold>): Promise<Receipt> {
    return this.transaction({ idempotencyKey, signal }).increaseHold(change).submit();
  }

  /** Returns a part of a hold to its payer. */
  decreaseHold({ idempotencyKey, signal, ...change }: Submit<args.ChangeHold>): Promise<Receipt> {
    return this.transaction({ idempotencyKey, signal }).decreaseHold(change).submit();
  }

  /** Pays all or part of a hold. */
  capture({ idempotencyKey, signal, ...capture }: Submit<args.Capture>): Promise<Receipt> {
    return this.transaction({ idempotencyKey, signal }).capture(capture).submit();
  }

  /** Returns all or part of a payment that this user received. */
  refund({ idempotencyKey, signal, ...refund }: Submit<args.Refund>): Promise<Receipt> {
    return this.transaction({ idempotencyKey, signal }).refund(refund).submit();
  }

  /** Has the ledger make a payment later, once or repeatedly. */
  async schedule({
    idempotencyKey,
    signal,
    ...schedule
  }: Submit<args.Schedule>): Promise<Receipt & { scheduleId: ScheduleId }> {
    const receipt = await this.transaction({ idempotencyKey, signal }).schedule(schedule).submit();
    return { ...receipt, scheduleId: receipt.created[0]!.id };
  }

  /** Books a wallet's entries from another ledger. */
  importEntries({ idempotencyKey, signal, ...rest }: Submit<args.ImportEntries>): Promise<Receipt> {
    return this.transaction({ idempotencyKey, signal }).importEntries(rest).submit();
  }

  /** Closes the books through the date of a trial balance, or proposes that. */
  closePeriod({ idempotencyKey, signal, ...rest }: Submit<args.ClosePeriod>): Promise<Receipt> {
    return this.transaction({ idempotencyKey, signal }).closePeriod(rest).submit();
  }

  /** Pays what is due of a page of accruals, in one transaction. Returns `null` if nothing is. */
  async payInterest(options: Submit<args.PayInterest & { valueDate?: args.Day }>): Promise<Receipt | null> {
    const { idempotencyKey, signal, valueDate, ...interest } = options;
    if (dueAccruals(parseField("accruals", AccrualPage, interest.accruals)).length === 0) return null;
    const transaction = this.transaction({ idempotencyKey, signal });
    if (valueDate !== undefined) transaction.valueDate(valueDate);
    return transaction.payInterest(interest).submit();
  }

  /** Sets a bank's terms for payments to and from another. */
  setInterbankTerms({ idempotencyKey, signal, ...rest }: Submit<args.SetInterbankTerms>): Promise<Receipt> {
    return this.transaction({ idempotencyKey, signal }).setInterbankTerms(rest).submit();
  }

  /** Names a wallet's bank, so that what it is paid in another bank's token arrives in that of its own. */
  setBank({ idempotencyKey, signal, ...rest }: Submit<args.SetBank>): Promise<Receipt> {
    return this.transaction({ idempotencyKey, signal }).setBank(rest).submit();
  }
}

refuseSurplusArguments(Account);
