import ignition from "@nomicfoundation/hardhat-ignition";

const { KANJO_RPC_URL: url, KANJO_ETH_KEY: key, SOLC: path } = process.env;

export default {
  plugins: [ignition],
  solidity: { version: "0.8.39", path },
  networks: { kanjo: { type: "http", url, accounts: [key] } },
};
