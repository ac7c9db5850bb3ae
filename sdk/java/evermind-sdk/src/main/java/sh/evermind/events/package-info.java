/** Lock events and the leaders of elections. */
package sh.evermind.events;
