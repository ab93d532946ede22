/* A static glibc loads the modules that /etc/nsswitch.conf names, and may crash in those of another version.
 * These two are built in. */
#include <nss.h>

__attribute__((constructor)) static void use_built_in_resolvers(void) {
    __nss_configure_lookup("hosts", "files dns");
}
