/** DeleteAcls: returns SECURITY_DISABLED for each filter, like Kafka without an authorizer. */

import { NO_AUTHORIZER } from '../broker-constants.ts';
import { deleteAcls } from '../calls/delete-acls.ts';
import { immediateService } from '../service.ts';

const disabled = { ...NO_AUTHORIZER, matchingAcls: [] };

export const serveDeleteAcls = immediateService(deleteAcls, ({ filters }) => ({
  filterResults: filters.map(() => disabled),
}));
