/* The programs never unwind their stack. Without these tables rqlited is a tenth smaller. */
SECTIONS { /DISCARD/ : { *(.eh_frame) } } INSERT AFTER .text;
