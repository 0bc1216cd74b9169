/** CreateAcls: returns SECURITY_DISABLED for each binding, like Kafka without an authorizer. */

import { NO_AUTHORIZER } from '../broker-constants.ts';
import { createAcls } from '../calls/create-acls.ts';
import { immediateService } from '../service.ts';

export const serveCreateAcls = immediateService(createAcls, ({ creations }) => ({
  results: creations.map(() => NO_AUTHORIZER),
}));
