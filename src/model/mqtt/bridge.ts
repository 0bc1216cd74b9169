/** The User Properties with which bridges keep a message from returning to a broker that has had it. */

/** Of a message: the ids of the brokers that it has passed, separated by spaces. */
export const VIA_PROPERTY = 'callboard-via';
/** In CONNECT, this asks for the cluster's id. A node answers with the same property in its CONNACK. */
export const CLUSTER_PROPERTY = 'callboard-cluster';
