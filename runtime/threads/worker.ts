/** The worker entry point. Enables the compile cache and the fast module resolver before loading the shard. */
import { enableCompileCache } from 'node:module';
import { findNearbyFaster } from '../module-resolver.ts';
import { keepCompiled } from './v8-tuning.ts';

enableCompileCache();
findNearbyFaster();
await import('./shard-worker.ts');
keepCompiled();
