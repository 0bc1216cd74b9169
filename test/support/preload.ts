/** Runs in every test process before its file. Loading modules is most of the cost of a small test file. */
import { installModuleResolver } from '../../runtime/module-resolver.ts';

// AVA turns source maps on, but stripping types keeps every position.
process.setSourceMapsEnabled(false);
installModuleResolver();
