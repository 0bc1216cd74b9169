/** `callboard plugin test` imports this before each test file. */
import module from 'node:module';
// Loaded first, so that the hooks compile only the user's files.
import '../plugins/index.ts';
import './index.ts';
import { load, resolve } from './test-hooks.ts';

if (module.registerHooks) module.registerHooks({ load, resolve });
else module.register(`./test-hooks${import.meta.url.slice(-3)}`, import.meta.url);
