/** The unchecked exceptions of the client. Each error code has one class. */
package sh.evermind.errors;
