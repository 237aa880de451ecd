package org.kanjo.proof;

import static org.kanjo.proof.ProofException.check;

import java.nio.charset.StandardCharsets;
import java.util.Arrays;
import java.util.Base64;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import org.kanjo.types.Assertion;
import org.kanjo.types.Hash;
import org.kanjo.types.KeySignature;
import org.kanjo.types.PublicKey;

/** Verifies WebAuthn assertions as the ledger does: see {@code spec/format-passkeys.md}. */
public final class Assertions {
  private static final int PRESENT_AND_VERIFIED = 0x05;
  private static final int BACKUP_FLAGS = 0x18;
  private static final int BACKED_UP = 0x10;
  private static final int ATTESTED = 0x40;
  private static final int EXTENSIONS = 0x80;
  private static final Pattern CLIENT_DATA =
      Pattern.compile("\\{\"type\":\"webauthn\\.get\",\"challenge\":\"([^\"]*)\",\"origin\":\"([^\"]*)\"(.*})", Pattern.DOTALL);
  private static final Pattern REPEAT = Pattern.compile("\"(?:type|challenge|origin)\"|\\\\u");
  private static final Pattern ORIGIN = Pattern.compile("(?:https://|http://(?=localhost(?::|\\z)))([a-z0-9.-]+)(?::[0-9]{1,5})?");
  private static final Pattern SAME_ORIGIN =
      Pattern.compile("(?:,\"crossOrigin\":false)?(?:}|,(?!.*\"(?:cross|top)Origin\").*)", Pattern.DOTALL);

  private Assertions() {}

  /**
   * Verifies that a passkey has signed {@code challenge}, such as a transaction id.
   *
   * @throws ProofException whose code is the verdict of the specification
   */
  public static void verify(PublicKey key, Hash challenge, KeySignature signature) {
    Assertion assertion = signature.assertion();
    check(assertion != null && key.kind() == PublicKey.Kind.PASSKEY, "key_kind", "only a passkey has an assertion, and it needs one");
    byte[] data = assertion.authenticatorData().toArray();
    int flags = data.length > 32 ? data[32] : 0;
    boolean hasItsLength = (flags & EXTENSIONS) != 0 ? data.length > 37 && data.length <= 256 : data.length == 37;
    boolean isConsistent = hasItsLength && (flags & ATTESTED) == 0 && (flags & BACKUP_FLAGS) != BACKED_UP;
    check(isConsistent, "authenticator_data", "the authenticator data is malformed");
    var relyingParty = new Hash(Arrays.copyOf(data, 32));
    Hash own = Hash.tagged("kanjo/passkey/1", assertion.point().toArray(), relyingParty.toArray());
    check(own.compareTo(key.bytes()) == 0, "wrong_key", "it is of another passkey or relying party");
    check((flags & PRESENT_AND_VERIFIED) == PRESENT_AND_VERIFIED, "user_not_verified", "the user was not verified");
    byte[] clientData = assertion.clientData().toArray();
    checkClientData(clientData, challenge, relyingParty);

    Hash digest = Hash.sha256(data, Hash.sha256(clientData).toArray());
    check(new PublicKey(PublicKey.Kind.P256, assertion.point()).verify(digest, signature.signature()), "signature", "it is forged");
  }

  private static void checkClientData(byte[] data, Hash challenge, Hash relyingParty) {
    var text = new String(data, StandardCharsets.UTF_8);
    Matcher fields = CLIENT_DATA.matcher(text);
    boolean isText = data.length <= 1024 && Arrays.equals(text.getBytes(StandardCharsets.UTF_8), data);
    check(isText && fields.matches() && !REPEAT.matcher(fields.group(3)).find(), "client_data", "the client data is malformed");
    String expected = Base64.getUrlEncoder().withoutPadding().encodeToString(challenge.toArray());
    check(fields.group(1).equals(expected), "challenge", "it signs something else");
    Matcher origin = ORIGIN.matcher(fields.group(2).replace(":\\/\\/", "://"));
    boolean isOwn = origin.matches() && Hash.sha256(origin.group(1).getBytes(StandardCharsets.US_ASCII)).equals(relyingParty);
    check(isOwn, "origin", "its origin is not the relying party");
    check(SAME_ORIGIN.matcher(fields.group(3)).matches(), "cross_origin", "it was made in a cross-origin frame");
  }
}
