import { createConfig } from "ponder";
import { erc20Abi } from "viem";

const { KANJO_RPC_URL, KANJO_TOKEN, CHAIN_ID, START_BLOCK } = process.env;

export default createConfig({
  chains: { kanjo: { id: Number(CHAIN_ID), rpc: KANJO_RPC_URL, ws: KANJO_RPC_URL.replace("http", "ws") } },
  contracts: { Token: { chain: "kanjo", abi: erc20Abi, address: KANJO_TOKEN, startBlock: Number(START_BLOCK) } },
});
