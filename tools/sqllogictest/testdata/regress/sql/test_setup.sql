CREATE TABLE numbers (n int4, word name);
\set filename :abs_srcdir '/data/numbers.data'
COPY numbers FROM :'filename';
