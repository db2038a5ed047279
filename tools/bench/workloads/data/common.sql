-- Macros for the other scripts. Hashes replace random numbers, and one thread writes the files, so the data is deterministic.
SET threads = 1;

-- pick and skewed return a number from 0 to n - 1. Half of the results of skewed are in the lowest eighth of that range.
CREATE MACRO pick(i, salt, n) AS ((hash(i::BIGINT * 1024 + salt) >> 1)::BIGINT % n);
CREATE MACRO skewed(i, salt, n) AS floor(pow(pick(i, salt, 1000000) / 1e6, 3) * n)::BIGINT;
CREATE MACRO one_of(i, salt, choices) AS choices[1 + pick(i, salt, len(choices))];
CREATE MACRO mostly_first(i, salt, choices) AS choices[1 + skewed(i, salt, len(choices))];
CREATE MACRO nullable(i, salt, null_percent, x) AS CASE WHEN pick(i, salt, 100) >= null_percent THEN x END;
CREATE MACRO money(i, salt, cents) AS ((1 + pick(i, salt, cents))::DECIMAL(12, 0) * 0.01)::DECIMAL(12, 2);

CREATE MACRO country(i, salt) AS mostly_first(i, salt, ['US', 'DE', 'BR', 'JP', 'IN', 'FR', 'GB', 'PL', 'MX', 'TR', 'UA', 'GR', 'SE', 'KR', 'CA', 'ES']);
CREATE MACRO city(i, salt) AS one_of(i, salt, ['Springfield', 'München', 'São Paulo', '東京', 'Pune', 'Orléans', 'Leeds', 'Łódź', 'Київ', 'Malmö'])
  || ' ' || skewed(i, salt + 500, 200);

-- phrase returns one of 20,000 texts of four words. Three in ten are in German, Russian or Japanese.
CREATE MACRO four_words(i, words) AS concat_ws(' ', one_of(i, 1, words), one_of(i, 2, words), one_of(i, 3, words), one_of(i, 4, words));
SET VARIABLE phrases = (
  SELECT list(four_words(i, string_split(CASE i % 10
    WHEN 7 THEN 'Bestellung Größe Rückgabe Lieferung verspätet Zahlung Fehler Küche Möbel günstig Schuhe für Qualität prüfen Konto grün'
    WHEN 8 THEN 'Заказ доставка Ошибка ошибка оплата возврат товар быстро цена скидка корзина размер отзыв новый поиск магазин'
    WHEN 9 THEN '注文 配送 エラー 支払い 返品 商品 価格 割引 検索 在庫 カート 新着 サイズ 評価 送料 無料'
    ELSE 'order delivery Payment payment failed refund timeout account the for with new best cheap wireless kitchen garden shoes jacket '
      || 'camera review size return late thanks Please help password reset discount basket invoice missing broken great value blue gift card offer'
    END, ' ')) ORDER BY i)
  FROM range(20000) t(i));
CREATE MACRO phrase(i, salt) AS getvariable('phrases')[1 + pick(i, salt, 20000)];
