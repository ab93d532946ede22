/* A static glibc loads the modules that /etc/nsswitch.conf names, and may crash in those of another version.
 * These two are built in. */
#include <nss.h>
#include <openssl/crypto.h>

__attribute__((constructor)) static void use_built_in_resolvers(void) {
    __nss_configure_lookup("hosts", "files dns");
}

/* The same holds for the modules that the machine's openssl.cnf names. */
__attribute__((constructor)) static void use_built_in_cryptography(void) {
    OPENSSL_init_crypto(OPENSSL_INIT_NO_LOAD_CONFIG | OPENSSL_INIT_NO_ATEXIT, NULL);
}
