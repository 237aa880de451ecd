/** Contracts and bridges. */

import { bridgeId, Key, tokenAddress, walletAddress } from "@kanjo/sdk";
import { expect, tamper, test } from "../support";

/**
 * Returns an EIP-1559 transaction, for a chain id of six bytes, that deploys a contract which stores
 * its input in slot 0. Its sender is whoever the signature r = s = 1 recovers to.
 */
const deployment = (chain: number) =>
  `0x02e286${word(chain).slice(-12)}808080830f424080808d645f355f55005f526005601bf3c0800101`;
const word = (value: string | number) => BigInt(value).toString(16).padStart(64, "0");

test("contracts and bridges are shown with their proofs @smoke", async ({ page, node }) => {
  const [alice, { id: token }] = [await node.customer("Alice"), await node.kanjo.token("JPY")];
  const call = (selector: string, to: string) => ({ to: tokenAddress(token), input: selector + word(to) + word(1200) });
  const panel = (name: string) => page.getByRole("region", { name, exact: true });
  const search = (text: string) => page.goto(`/#/search?q=${text}`);
  const data = {
    jsonrpc: "2.0",
    id: 1,
    method: "eth_sendRawTransaction",
    params: [deployment(node.kanjo.genesis.rules.contracts!.chain_id)],
  };
  const { result: hash } = await (await page.request.post("/v1/eth", { data })).json();
  const contract = (await node.kanjo.proveEvmReceipt(hash)).calls[0]!.created!;
  const paid = await alice
    .transaction()
    .callContract({ to: contract, input: word(42) })
    .callContract(call("a9059cbb", contract))
    .callContract(call("095ea7b3", contract))
    .submit();
  const nobody = walletAddress(node.kanjo.account(Key.generate()).wallet);
  const failure = await alice.callContract(call("a9059cbb", nobody)).catch((error) => error);

  await search(hash);
  await expect(panel("Calls and logs")).toContainText(new RegExp(`Verified.*${hash}.*New contract`));
  await search(paid.id);
  await expect(panel("Calls and logs")).toContainText(/Verified.*Transfer.*1,200 JPY.*Approval.*1,200 JPY/);
  await search(failure.receipt.id);
  await expect(panel("Calls and logs")).toContainText(/Verified.*unknown_target_wallet/);

  await page.getByRole("link", { name: "Contracts" }).click();
  await expect(page.getByRole("table", { name: "EVM accounts" }).getByTitle(contract)).toBeVisible();
  await search(contract);
  await expect(panel("EVM account")).toContainText(/Verified.*0x5f355f5500/);
  await expect(panel("Balances")).toContainText(/Verified.*1,200 JPY/);
  await expect(panel("Storage")).toContainText("0x2a");
  await panel("Balances").getByRole("link").click();
  await expect(panel("Balances").getByTitle(contract)).toBeVisible();

  const [bridge, to] = [bridgeId(node.kanjo.chain, "sepolia"), `0x${"ab".repeat(20)}`];
  const signers = { addresses: ["1", "2", "3"].map((it) => `0x${it.repeat(40)}`), threshold: 2 };
  await node.operator
    .transaction()
    .add({
      type: "bridge",
      operation: { type: "register", name: "sepolia", chain_id: 11155111, contract: to, signers },
    })
    .add({ type: "bridge", operation: { type: "allow", bridge, token, limits: { daily_minor: 5000n } } })
    .submit();
  await alice.bridgeSend({ bridge, to, amount: "700", token });
  await page.getByRole("link", { name: "Bridges" }).click();
  await page.getByRole("link", { name: "sepolia" }).click();
  await expect(panel("Whom it trusts")).toContainText(/Verified.*Any 2 of these 3 keys/);
  await expect(panel("Bridge transfers")).toContainText(/Alice.*In flight.*700 JPY/);
  await node.operator
    .transaction()
    .add({ type: "bridge", operation: { type: "halt", bridge } })
    .submit();
  await expect(page.getByRole("alert")).toContainText(/Halted.*The governors have stopped/);

  // A genuine receipt of another transaction.
  const { rows } = await (await page.request.get(`/v1/transactions/${paid.id}`)).json();
  await tamper(page, /v1\/transactions\//, (view) => (view.rows = rows));
  await page.goto(`/#/transactions/${failure.receipt.id}`);
  await page.reload();
  await expect(panel("Calls and logs")).toContainText("Verification failed");
});
