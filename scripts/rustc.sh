#!/bin/sh
# Stands before rustc (.cargo/config.toml). In the profile dev it compiles test programs without optimisation. They
# spend their time in the libraries, which stay optimised; a profile cannot tell a library from its tests.
case " $* " in
    *" --test "*"debug-assertions=on "* | *"debug-assertions=on "*"--test "*) exec "$@" -C opt-level=0 ;;
    *) exec "$@" ;;
esac
