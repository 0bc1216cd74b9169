#!/bin/sh
# Runs steps.mjs of the current folder under Wine, with the node.exe in $1. It works around gaps of Wine 8.
set -eu
export WINEPREFIX="$PWD/wine" WINEDEBUG=-all WINEDLLOVERRIDES='mscoree,mshtml=' LC_ALL=C.UTF-8
cp "$1" node.exe
# With random addresses, Debian's Wine now and then fails to start a process: "failed to map the shared user data".
setarch -R wine winecfg -v win10

# Rust's standard library, and so each native module, takes its random numbers from a DLL that Wine 8 lacks.
cat >random.c <<'END'
#include <windows.h>
#include <bcrypt.h>
__declspec(dllexport) BOOL ProcessPrng(BYTE *bytes, SIZE_T length) {
  return BCRYPT_SUCCESS(BCryptGenRandom(NULL, bytes, length, BCRYPT_USE_SYSTEM_PREFERRED_RNG));
}
END
x86_64-w64-mingw32-gcc -shared random.c -lbcrypt -o wine/drive_c/windows/system32/bcryptprimitives.dll

# Wine 8 refuses the socket options of TCP keep-alive.
echo "Object.assign(process.binding('tcp_wrap').TCP.prototype, { setKeepAlive: () => 0 });" >wine/drive_c/no-keep-alive.cjs
export NODE_OPTIONS='--no-deprecation --require C:/no-keep-alive.cjs'

# Node cannot use the standard streams that it would inherit from Linux.
status=0
setarch -R wine cmd /c 'node.exe steps.mjs <NUL >steps.log 2>&1' || status=$?
cat steps.log
wineserver --wait
exit $status
