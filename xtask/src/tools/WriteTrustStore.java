import java.nio.file.Files;
import java.nio.file.Path;
import java.security.KeyStore;
import java.security.cert.CertificateFactory;

/** Replaces the running JDK's trusted authorities with those of a PEM file. */
class WriteTrustStore {
  public static void main(String[] args) throws Exception {
    var store = KeyStore.getInstance("JKS");
    store.load(null, null);
    try (var pem = Files.newInputStream(Path.of(args[0]))) {
      for (var authority : CertificateFactory.getInstance("X.509").generateCertificates(pem)) {
        store.setCertificateEntry("authority-" + store.size(), authority);
      }
    }
    var file = Path.of(System.getProperty("java.home"), "lib/security/cacerts");
    // The file is a hard link into the package cache, which must not change.
    Files.delete(file);
    try (var out = Files.newOutputStream(file)) {
      store.store(out, "changeit".toCharArray());
    }
  }
}
