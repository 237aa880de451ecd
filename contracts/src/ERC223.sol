// SPDX-License-Identifier: Apache-2.0
pragma solidity ^0.8.27;

import {IERC223Recipient} from "./IKanjoToken.sol";

/// @title The event and the callback of an ERC-223 transfer
library ERC223 {
    event Transfer(address indexed from, address indexed to, uint256 value, bytes data);

    /// @notice The receiving contract did not accept the transfer, and gave no reason.
    error ERC223InvalidReceiver(address receiver);

    /// @dev Announces a transfer that the caller has made. Passes on the receiver's revert data.
    function notify(address to, uint256 value, bytes memory data) internal {
        emit Transfer(msg.sender, to, value, data);
        if (to.code.length == 0) return;
        (bool ok, bytes memory answer) =
            to.call(abi.encodeCall(IERC223Recipient.tokenReceived, (msg.sender, value, data)));
        if (!ok && answer.length > 0) {
            assembly ("memory-safe") {
                revert(add(answer, 32), mload(answer))
            }
        }
        require(
            answer.length >= 32 && bytes32(answer) == IERC223Recipient.tokenReceived.selector,
            ERC223InvalidReceiver(to)
        );
    }
}
