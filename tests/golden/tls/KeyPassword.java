import java.io.File;
import java.io.FileOutputStream;
import java.security.KeyStore;

/** Writes a PKCS12 store whose key has its own password, which keytool refuses to do. */
class KeyPassword {
    public static void main(String[] arguments) throws Exception {
        char[] password = "store-secret".toCharArray();
        KeyStore store = KeyStore.getInstance(new File("keytool.p12"), password);
        store.setKeyEntry("mykey", store.getKey("mykey", password), "key-secret".toCharArray(), store.getCertificateChain("mykey"));
        try (FileOutputStream file = new FileOutputStream("key-password.p12")) {
            store.store(file, password);
        }
    }
}
